# SPDX-License-Identifier: Apache-2.0
"""Unit tests, which need no broker: `python3 -m unittest` in this folder."""
import unittest
from unittest import mock

import billing
from celadon.aio import Message, MessagingTimeout, Reject

PAYMENT = {'order': 17, 'amount': '9.90'}


class PaymentTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.bus = mock.AsyncMock()

    async def test_a_payment_gets_an_invoice(self) -> None:
        await billing.on_paid(Message(PAYMENT), self.bus)
        self.bus.publish.assert_awaited_once_with(
            'invoice.issued', PAYMENT, exchange='shop', headers=mock.ANY, message_id='invoice-17'
        )

    async def test_a_payment_without_an_amount_is_rejected(self) -> None:
        with self.assertRaisesRegex(Reject, 'amount'):
            await billing.on_paid(Message({'order': 17}), self.bus)
        self.bus.publish.assert_not_called()

    async def test_an_unconfirmed_invoice_fails_the_attempt(self) -> None:
        self.bus.publish.side_effect = MessagingTimeout
        with self.assertRaises(MessagingTimeout):
            await billing.on_paid(Message(PAYMENT), self.bus)

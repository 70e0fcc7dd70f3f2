# SPDX-License-Identifier: Apache-2.0
from django.db import models


class Order(models.Model):
    item = models.CharField(max_length=100)
    is_booked = models.BooleanField(default=False)

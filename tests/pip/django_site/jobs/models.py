# SPDX-License-Identifier: Apache-2.0
from django.db import models


class Order(models.Model):
    id = models.IntegerField(primary_key=True)
    bookings = models.IntegerField(default=0)

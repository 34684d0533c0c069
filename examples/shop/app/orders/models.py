"""The tables of the shop."""

from django.db import models


class Order(models.Model):
    """An item that was ordered. Those that are not shipped are the worker's queue."""

    item = models.CharField(max_length=100)
    shipped = models.BooleanField(default=False, db_index=True)


class Report(models.Model):
    """The number of orders at one time."""

    created_at = models.DateTimeField(auto_now_add=True)
    orders = models.BigIntegerField()

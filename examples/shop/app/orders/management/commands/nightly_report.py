"""The scheduled task."""

from django.core.management import BaseCommand

from orders.models import Order, Report


class Command(BaseCommand):
    """An exception makes the run fail, which `paceline status` reports."""

    help = "Record the number of orders."

    def handle(self, *args: str, **options: object) -> None:
        """Write one report."""
        report = Report.objects.create(orders=Order.objects.count())
        self.stdout.write(f"report {report.id}: {report.orders} orders")

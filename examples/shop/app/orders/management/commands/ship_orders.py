"""The worker."""

import signal
import time

from django.core.management import BaseCommand
from django.db import Error, connection, transaction

from orders.models import Order


class Command(BaseCommand):
    """Several workers can run at once, as they do during a rollout."""

    help = "Ship orders until SIGTERM."
    stopping = False

    def handle(self, *args: str, **options: object) -> None:
        """Outlast restarts of the database, and a first migration that is still running."""
        signal.signal(signal.SIGTERM, self.stop)

        while not self.stopping:
            try:
                shipped = self.ship_next()
            except Error as error:
                self.stderr.write(f"retrying: {str(error).splitlines()[0]}")
                connection.close()
                shipped = False

            if not shipped:
                time.sleep(1)

    def stop(self, *signal_and_frame: object) -> None:
        """Finish the current order, then exit."""
        self.stopping = True

    def ship_next(self) -> bool:
        """Ship the oldest order that no other worker has, and report whether there was one."""
        with transaction.atomic():
            waiting = Order.objects.filter(shipped=False).order_by("id")
            order = waiting.select_for_update(skip_locked=True).first()
            if order is None:
                return False

            order.shipped = True
            order.save()

        self.stdout.write(f"shipped order {order.id}")
        return True

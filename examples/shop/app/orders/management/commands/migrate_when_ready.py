"""The command that runs before each new version of the web server."""

import time

from django.core.management import BaseCommand, call_command
from django.db import OperationalError, connection


class Command(BaseCommand):
    """A link does not wait for its service, and one apply starts both."""

    help = "Wait for the database, then migrate it."

    def handle(self, *args: str, **options: object) -> None:
        """Try until the timeout of runFirst stops the command."""
        while not self.connect():
            time.sleep(1)

        call_command("migrate", interactive=False)

    def connect(self) -> bool:
        """Report whether the database accepts a connection."""
        try:
            connection.ensure_connection()
        except OperationalError as error:
            self.stdout.write(f"waiting for the database: {str(error).splitlines()[0]}")
            return False
        return True

#!/usr/bin/python3
"""Django's command line: the migration, the worker and the nightly report."""

import os

from django.core.management import execute_from_command_line

if __name__ == "__main__":
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "orders.settings")
    execute_from_command_line()

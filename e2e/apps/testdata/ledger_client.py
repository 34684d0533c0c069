"""Commits numbered rows to PostgreSQL through several addresses, and prints what it is told.

    ledger_client.py PAUSE PORT HOST...

Each host has one connection, which is opened again after any error. No row is sent twice.
"""

import itertools
import json
import os
import sys
import threading
import time

import psycopg2

INSERT = """INSERT INTO ledger VALUES (%s) RETURNING
    extract(epoch FROM pg_postmaster_start_time())::float8,
    extract(epoch FROM clock_timestamp())::float8"""

rows = itertools.count(time.time_ns())
printing = threading.Lock()


def report(**event):
    with printing:
        print(json.dumps(event), flush=True)


def write_rows(connection, host, pause):
    connection.autocommit = True
    cursor = connection.cursor()

    cursor.execute("SELECT system_identifier::text FROM pg_control_system()")
    report(host=host, system=cursor.fetchone()[0])

    while True:
        row = next(rows)
        cursor.execute(INSERT, [row])
        server, at = cursor.fetchone()
        report(host=host, row=row, server=server, at=at)
        time.sleep(pause)


def keep_writing(host, port, pause):
    password = os.environ["PGPASSWORD"]
    while True:
        connection = None
        try:
            connection = psycopg2.connect(
                host=host, port=port, user="shop", dbname="shop", password=password,
                sslmode="disable", gssencmode="disable", connect_timeout=10,
            )
            write_rows(connection, host, pause)
        except psycopg2.Error as error:
            report(host=host, error=str(error).strip())

        if connection:
            connection.close()
        time.sleep(max(pause, 0.02))


for address in sys.argv[3:]:
    threading.Thread(target=keep_writing, args=(address, sys.argv[2], float(sys.argv[1]))).start()

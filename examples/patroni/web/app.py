"""Stands in for your application: PUT /7 stores the number 7, and GET / lists the numbers.

It knows nothing of replication. It has a pool of connections to one host, and no timeouts.
"""

import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any

import psycopg2

PASSWORD = Path("/run/secrets/app-password").read_text().strip()

pool: SimpleQueue[Any] = SimpleQueue()


def connect() -> Any:
    connection = psycopg2.connect(password=PASSWORD)
    with connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE IF NOT EXISTS numbers (n bigint PRIMARY KEY)")
    return connection


def query(statement: str, *values: str) -> str:
    try:
        connection = pool.get_nowait()
    except Empty:
        connection = connect()

    with connection, connection.cursor() as cursor:
        cursor.execute(statement, values)
        rows = cursor.fetchall()

    # A connection that has raised an error does not get here, so the pool drops it.
    pool.put(connection)
    return "".join(f"{n}\n" for (n,) in rows)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        self.respond("SELECT n FROM numbers")

    def do_PUT(self) -> None:
        self.respond("INSERT INTO numbers VALUES (%s) RETURNING n", self.path[1:])

    def respond(self, statement: str, *values: str) -> None:
        # An unread body would pass for the next request.
        if "Transfer-Encoding" in self.headers:
            return self.send_error(411)
        self.rfile.read(int(self.headers.get("Content-Length", 0)))

        try:
            status, body = 200, query(statement, *values).encode()
        except psycopg2.Error as error:
            status, body = 503, str(error).encode()

        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
ThreadingHTTPServer(("", 8000), Handler).serve_forever()

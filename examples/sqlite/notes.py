#!/usr/bin/python3
"""Keeps notes in SQLite: POST / adds one, and GET / lists them."""

import os
import sqlite3
import threading
from http.server import BaseHTTPRequestHandler
from socket import AF_INET, AF_INET6
from socketserver import ThreadingTCPServer

lock = threading.Lock()  # of db
db = sqlite3.connect(os.environ["PACELINE_VOLUMES"] + "/data/notes.db",
                     isolation_level=None, check_same_thread=False)
db.execute("PRAGMA journal_mode = WAL")
db.execute("PRAGMA synchronous = FULL")
db.execute("CREATE TABLE IF NOT EXISTS notes (note BLOB)")


class Notes(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # keeps each connection, and so its thread
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        note = self.rfile.read(length)
        if len(note) < length or "Transfer-Encoding" in self.headers:  # cut off, or chunked
            return self.send_error(411)

        with lock:
            if self.command == "POST":
                db.execute("INSERT INTO notes VALUES (?)", [note])
                status, rows = 201, []
            else:
                status, rows = 200, db.execute("SELECT note FROM notes").fetchall()
        self.respond(status, b"".join(row[0] + b"\n" for row in rows))

    do_GET = do_POST

    def respond(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingTCPServer):  # unlike HTTPServer, it listens without a DNS lookup
    address_family = AF_INET6 if ":" in os.environ["PACELINE_ADDRESS"] else AF_INET
    allow_reuse_address = True
    daemon_threads = True


Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Notes).serve_forever()

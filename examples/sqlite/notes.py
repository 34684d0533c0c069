#!/usr/bin/python3
"""Keeps notes in SQLite: POST / adds one, and GET / lists them."""

import os
import sqlite3
from http.server import BaseHTTPRequestHandler
from socket import AF_INET, AF_INET6
from socketserver import TCPServer

db = sqlite3.connect(os.environ["PACELINE_VOLUMES"] + "/data/notes.db", isolation_level=None)
db.execute("PRAGMA journal_mode = WAL")
db.execute("PRAGMA synchronous = FULL")
db.execute("CREATE TABLE IF NOT EXISTS notes (note BLOB)")


class Notes(BaseHTTPRequestHandler):
    timeout = 10

    def do_POST(self) -> None:
        note = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        db.execute("INSERT INTO notes VALUES (?)", [note])
        self.respond(201, b"")

    def do_GET(self) -> None:
        self.respond(200, b"".join(note + b"\n" for note, in db.execute("SELECT note FROM notes")))

    def respond(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(TCPServer):  # unlike HTTPServer, it listens without a DNS lookup
    address_family = AF_INET6 if ":" in os.environ["PACELINE_ADDRESS"] else AF_INET
    allow_reuse_address = True


Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Notes).serve_forever()

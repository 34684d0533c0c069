#!/usr/bin/python3
"""Keeps uploaded files: PUT /NAME stores one, GET /NAME returns it, and GET / lists them."""

import os
import re
import tempfile
from http.server import SimpleHTTPRequestHandler
from socket import AF_INET, AF_INET6
from socketserver import ThreadingTCPServer
from typing import Any

volume = os.environ["PACELINE_VOLUMES"] + "/data"
os.makedirs(volume + "/files", exist_ok=True)
os.chdir(volume + "/files")


def sync_directory(path: str) -> None:
    directory = os.open(path, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def store(name: str, content: bytes) -> None:
    """Gives the file its name last, so that no backup and no power cut finds half of it."""
    with tempfile.NamedTemporaryFile(dir=volume, delete=False) as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())

    os.rename(file.name, name)
    sync_directory(".")


class Uploads(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # keeps each connection, and so its thread
    disable_nagle_algorithm = True

    def send_head(self) -> Any:
        """Refuses a GET or HEAD with a body, which would pass for the next request."""
        if self.headers.get("Content-Length", "0") != "0" or "Transfer-Encoding" in self.headers:
            return self.send_error(400, "only an upload has a body")
        return super().send_head()

    def do_PUT(self) -> None:
        length = self.headers.get("Content-Length", "")
        if not re.fullmatch(r"/\w[\w.-]*", self.path) or not length.isdecimal():
            return self.send_error(400, "an upload needs a plain name and a length")

        content = self.rfile.read(int(length))
        if len(content) < int(length):
            return self.send_error(400, "the upload was cut off")

        store(self.path[1:], content)
        self.send_response(204)
        self.end_headers()


class Server(ThreadingTCPServer):  # unlike HTTPServer, it listens without a DNS lookup
    address_family = AF_INET6 if ":" in os.environ["PACELINE_ADDRESS"] else AF_INET
    allow_reuse_address = True
    daemon_threads = True


sync_directory(volume)
Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Uploads).serve_forever()

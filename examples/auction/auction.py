#!/usr/bin/env python3
"""Auctions that close by themselves, with durable keys; see docs/reference/storage-protocol.md."""
import json
import os
import threading
from http.server import BaseHTTPRequestHandler
from socket import AF_INET, AF_INET6
from socketserver import ThreadingTCPServer
from typing import Any
from urllib.request import Request, urlopen
from weakref import WeakValueDictionary

DURATION = float(os.environ.get("DURATION", "60"))  # seconds from a lot's first bid to its close

locks: WeakValueDictionary[str, Any] = WeakValueDictionary()  # of the keys that have requests
locks_guard = threading.Lock()


def lock_of(path: str) -> Any:
    """Returns a key's lock. Without it, the requests of a busy key would keep getting 412."""
    with locks_guard:
        return locks.setdefault(path, threading.Lock())


def storage(path: str, state: Any = None) -> Any:
    """Reads the state of a key, or writes it."""
    body = json.dumps(state).encode() if state else None
    token = {"Authorization": "Bearer " + os.environ["PACELINE_TOKEN"]}
    with urlopen(Request(os.environ["PACELINE_STATE"] + path, body, token), timeout=60) as response:
        return json.load(response)


class Auction(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # keeps each connection, and so its thread
    disable_nagle_algorithm = True

    def run(self, path: str, body: bytes) -> tuple[int, Any]:
        state = storage(path)
        lot = {"bids": [], "closed": False} | state["values"]
        if self.command == "GET":
            return 200, lot

        if "Paceline-Shard-Alarm" in self.headers:
            lot["closed"] = True
        elif lot["closed"] or not body.isdigit() or int(body) <= max(lot["bids"], default=0):
            return 409, lot
        else:
            if not lot["bids"]:
                state["alarm"] = DURATION
            lot["bids"].append(int(body))

        storage(path, state | {"values": lot})
        return 200, lot

    def do_POST(self) -> None:
        if "Transfer-Encoding" in self.headers:  # an unread body would pass for the next request
            self.send_error(411)
            return

        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = self.headers["Paceline-Shard-State"]
        if path is None:  # a health check has no key
            self.respond(200 if self.path == "/healthz" else 404, {})
            return

        with lock_of(path):
            for _ in range(100):
                try:
                    status, result = self.run(path, body)
                except OSError as error:
                    status, result = getattr(error, "code", 500), str(error)
                if status != 412:  # 412: another write was first, so read again
                    break

        # 421: the key has moved, so the proxy asks its new owner. Any other error is a 500.
        self.respond(status if status in (200, 409, 421) else 500, result)

    def respond(self, status: int, result: Any) -> None:
        body = json.dumps(result).encode() + b"\n"
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST


class Server(ThreadingTCPServer):  # unlike HTTPServer, it listens without a DNS lookup
    address_family = AF_INET6 if ":" in os.environ["PACELINE_ADDRESS"] else AF_INET
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128  # the default of 5 drops connections


Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Auction).serve_forever()

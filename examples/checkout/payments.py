#!/usr/bin/env python3
"""A mock of a payment provider, on port 9100. It prints each charge.

It declines a total above 10,000 cents. If a total ends in 99, it charges and then fails once.
"""
import json
import time
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from threading import Lock

charged: set[str] = set()  # idempotency keys
lock = Lock()


def charge(idempotency_key: str, order: str, total: int) -> int:
    """Return the status of the response."""
    if total > 10_000:
        return 402
    if idempotency_key in charged:
        return 200

    charged.add(idempotency_key)
    print(f"charged {total} cents for the order {order!r}", flush=True)
    return 500 if total % 100 == 99 else 200


class Charges(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        time.sleep(0.5)
        with lock:
            status = charge(self.headers["Idempotency-Key"], body["order"], body["total"])

        self.send_response_only(status)
        self.send_header("Content-Length", "0")
        self.end_headers()


ThreadingTCPServer.allow_reuse_address = True
ThreadingTCPServer(("127.0.0.1", 9100), Charges).serve_forever()

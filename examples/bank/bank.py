#!/usr/bin/env python3
"""A bank. Each account is a durable key, and each payment takes effect exactly once."""
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from os import environ
from typing import Any


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    balance, order = turn["values"].get("balance", 100), turn["body"] or {}
    if turn["kind"] == "message":  # from another account; no client can send one
        return {"values": {"balance": balance + order["amount"]}}
    if turn["method"] != "POST":
        return {"body": {"balance": balance}}
    if type(order.get("amount")) is not int or not 0 < order["amount"] <= balance:
        return {"status": 409, "body": "cannot pay that"}
    return {"values": {"balance": balance - order["amount"]},
            "send": [{"to": order.get("to"), "body": order}]}


class Turns(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        reply = handle(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(reply).encode())


ThreadingHTTPServer.request_queue_size = 128  # the default of 5 drops connections
ThreadingHTTPServer((environ["PACELINE_ADDRESS"], int(environ["PORT"])), Turns).serve_forever()

#!/usr/bin/env python3
"""A payment starts a task, whose result credits the key anna in the group ledger."""
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from os import environ
from typing import Any


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    if turn["kind"] == "request":
        return {"values": {"state": "open"}, "tasks": [{"name": "charge", "body": turn["body"]}]}
    if turn["kind"] == "task":
        return {"result": "paid"}
    if turn["kind"] == "result":
        credit = {"group": "ledger", "to": "anna", "body": turn["body"]}
        return {"values": {"state": turn["result"]}, "send": [credit]}
    if turn["body"] == 0:
        return {"status": 500}
    return {"values": {"balance": turn["values"].get("balance", 0) + turn["body"]}}


class Turns(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(handle(turn)).encode())


ThreadingHTTPServer((environ["PACELINE_ADDRESS"], int(environ["PORT"])), Turns).serve_forever()

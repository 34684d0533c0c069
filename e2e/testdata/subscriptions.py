#!/usr/bin/env python3
"""A program whose alarms, messages and results charge a card at the provider in PROVIDER.

The body of a request is its reply.
"""
import json
import os
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PERIODS = 3


def charge(turn):
    call = {"id": turn["id"], "what": f"{turn['key']} {turn['name']} {json.dumps(turn['body'])}"}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.open(os.environ["PROVIDER"], json.dumps(call).encode()).close()
    return {"result": "paid"}


def renew(turn):
    period = turn["values"].get("period", 0) + 1
    reply = {"values": {"period": period}, "tasks": [{"name": "renewal", "body": period}]}
    if period < PERIODS:
        reply["alarm"] = 0.1
    return reply


def handle(turn):
    kind = turn["kind"]
    if kind == "task":
        return charge(turn)
    if kind == "alarm":
        return renew(turn)
    if kind == "message":
        return turn["body"]
    if kind == "result":
        return {"tasks": [{"name": "remainder", "body": 1}]} if turn["name"] == "deposit" else {}
    return turn["body"] or {}


class Turns(BaseHTTPRequestHandler):
    def do_POST(self):
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        reply = json.dumps(handle(turn)).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)


address = os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])
ThreadingHTTPServer(address, Turns).serve_forever()

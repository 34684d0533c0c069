#!/usr/bin/python3 -S
"""The program of package listledger.

The group "guests" checks sessions, and the group "bookings" has an index.
"""
import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote_plus


def handle(turn):
    body, reads = turn["body"], turn["reads"]
    if turn["kind"] == "question":
        return {"status": 200 if body == turn["values"].get("session") else 401}
    if turn["key"].startswith("guest-"):
        return {"values": {"session": body["session"]}}
    if turn["method"] == "GET":
        return {"body": reads[0]} if reads else {"read": json.loads(unquote_plus(turn["query"]))}

    if not reads:
        return {"read": {"group": "guests", "key": body["guest"], "body": body["session"]}}
    return body["reply"] if reads[0]["status"] == 200 else {"status": reads[0]["status"]}


class Turns(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        reply = json.dumps(handle(turn)).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    def log_message(self, *args):
        pass


ThreadingHTTPServer.request_queue_size = 128
address = os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])
ThreadingHTTPServer(address, Turns).serve_forever()

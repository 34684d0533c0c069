#!/usr/bin/python3 -S
"""A program with turns that replaces a key's large value, and responds with the version and the
digest of the previous one.
"""
import hashlib
import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def handle(turn):
    version, data = turn["values"].get("version", 0), turn["values"].get("data", "")
    reply = {"text": f"{version} {hashlib.sha256(data.encode()).hexdigest()}"}
    if turn["method"] == "POST":
        reply["values"] = {"version": version + 1, "data": turn["body"]}
    return reply


class Turns(BaseHTTPRequestHandler):
    def do_POST(self):
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        reply = json.dumps(handle(turn)).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)


ThreadingHTTPServer.request_queue_size = 128
address = os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])
ThreadingHTTPServer(address, Turns).serve_forever()

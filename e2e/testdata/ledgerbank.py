#!/usr/bin/python3 -S
"""A bank with turns, whose accounts list each debit and credit, and never look for duplicates."""
import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def handle(turn):
    if turn["method"] == "GET":  # a page of entries after the one in the query
        if not turn["reads"]:
            return {"read": {"prefix": "entries/", "after": turn["query"], "limit": 500}}
        return {"body": turn["reads"][0]}

    payment, count = turn["body"], turn["values"].get("count", 0) + 1
    is_credit = turn["kind"] == "message"
    values = {"count": count, f"entries/{count:08}": payment | {"isCredit": is_credit}}
    if is_credit:
        return {"values": values}
    return {"values": values, "send": [{"to": payment["to"], "body": payment}],
            "body": f"entries/{count:08}"}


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

"""A program with turns that stores each turn, and whose reply is the body of that turn."""
import json
import os
import re
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def shape(turn):
    """Return the turn with a zero for each digit of the fields that differ between runs."""
    varying = [name for name in ("id", "time", "alarm") if turn[name]]
    return turn | {name: re.sub("[0-9a-f]", "0", turn[name]) for name in varying}


def handle(turn):
    if turn["method"] == "GET" and not turn["reads"]:
        return {"read": {"prefix": "turns/", "limit": 6}}
    if turn["method"] == "GET":
        return {"body": shape(turn)}

    reply = dict(turn["body"] or {})
    if reply.pop("needsOpenKey", False) and not turn["values"].get("isOpen"):
        return {"status": 503, "text": turn["id"]}

    count = turn["values"].get("count", 0) + 1
    reply["values"] = {"count": count, f"turns/{count}": shape(turn)} | reply.get("values", {})
    if turn["kind"] == "request" and not reply.keys() & {"body", "text", "base64"}:
        reply["text"] = f"{turn['id']} {count}"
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

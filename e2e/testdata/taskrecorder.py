"""A program with tasks and listeners that logs each turn in its key.

The body of a request or a frame is its reply.
"""
import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def summarize(turn):
    return {name: value for name, value in turn.items() if name not in ("values", "headers")}


def reply_to_result(turn):
    if turn["name"] == "unwelcome" and not turn["values"].get("isOpen"):
        return {"status": 503}

    reply = {"publish": [{"body": {"ended": turn["name"]}}]}
    if "client" in turn["values"]:
        reply["respond"] = [{"to": turn["values"]["client"], "status": 201, "text": turn["body"]}]
    return reply


def handle(turn):
    kind = turn["kind"]
    if kind == "task":
        return {} if turn["name"] == "failing" else {"result": summarize(turn)}
    if kind == "request" and turn["method"] == "GET":
        return {"body": turn["values"]}

    reply = {}
    if kind in ("request", "frame"):
        reply = dict(turn["body"])
    elif kind == "open":
        reply = {"attachment": turn["query"], "body": {"welcome": True}}
    elif kind == "result":
        reply = reply_to_result(turn)

    values = dict(reply.get("values", {}))
    if kind != "request":
        values["turns"] = [*turn["values"].get("turns", []), summarize(turn)]
    if reply.get("defer"):
        values["client"] = turn["id"]
    return reply | {"values": values}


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

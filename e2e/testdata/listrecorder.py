"""A program with indexes, questions and batches.

The body of a request is its reply. After a read, it responds with the result.
"""
import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def handle(turn):
    if turn["kind"] == "question":
        return {"body": {"from": turn["from"], "values": turn["values"]}}
    if turn["reads"]:
        return {"body": turn["reads"][0]}
    return turn["body"]


def handle_line(line):
    label, turn = line.split(b" ", 1)
    return b"%s %s\n" % (label, json.dumps(handle(json.loads(turn))).encode())


class Turns(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Type"] == "text/x-paceline-batch":
            reply = b"".join(map(handle_line, body.splitlines()))
        else:
            reply = json.dumps(handle(json.loads(body))).encode()

        self.send_response_only(200)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)


ThreadingHTTPServer.request_queue_size = 128
address = os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])
ThreadingHTTPServer(address, Turns).serve_forever()

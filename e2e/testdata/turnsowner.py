"""The counter of durableowner.py with turns, and a few pages. With $BROKEN, every turn fails."""
import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs
from urllib.request import Request, urlopen


def handle(turn):
    values, page = turn["values"], turn["path"].split("/")[3:]
    if turn["kind"] == "alarm":
        return {"values": {"alarms": values.get("alarms", 0) + 1}}
    if page == ["form"]:
        return {"values": {"name": parse_qs(turn["text"])["name"][0]}, "status": 303,
                "headers": {"Location": "html", "Set-Cookie": ["a=1", "b=2"]}}
    if page == ["html"]:
        return {"headers": {"Content-Type": "text/html; charset=utf-8"},
                "text": f"<p>{values['name']}, {turn['headers']['cookie'][0]}</p>"}
    if page == ["echo"]:
        return {"base64": turn["base64"]}
    if turn["method"] == "GET":
        return {"body": values}

    values["count"] = values.get("count", 0) + 1
    return {"values": values, "body": values}


class Counter(BaseHTTPRequestHandler):
    def do_POST(self):
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(500 if "BROKEN" in os.environ else 200)
        self.end_headers()
        self.wfile.write(json.dumps(handle(turn)).encode())

    def do_GET(self):
        """Sends the key's count as an event, and keeps the stream open."""
        storage = os.environ["PACELINE_STATE"] + self.headers["Paceline-Shard-State"]
        token = {"Authorization": "Bearer " + os.environ["PACELINE_TOKEN"]}
        state = json.load(urlopen(Request(storage, headers=token)))

        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        self.wfile.write(f"data: {state['values']['count']}\n\n".encode())
        self.rfile.read()

    def log_message(self, *args):
        pass


ThreadingHTTPServer.request_queue_size = 128
address = os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])
ThreadingHTTPServer(address, Counter).serve_forever()

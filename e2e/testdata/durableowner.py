"""An owner of durable keys that counts. It uses keep-alive, and retries only a conflict."""
import json
import os
import threading
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

local = threading.local()


class Refused(Exception):
    pass


def ask(url: str, body: Any = None) -> Any:
    target = urlsplit(url)
    if not hasattr(local, "connection"):
        local.connection = HTTPConnection(target.netloc, timeout=90)
    token = {"Authorization": "Bearer " + os.environ["PACELINE_TOKEN"]}
    data = None if body is None else json.dumps(body).encode()
    local.connection.request("GET" if data is None else "POST", target.path, data, token)

    response = local.connection.getresponse()
    text = response.read().decode()
    if response.status != 200:
        raise Refused(response.status, text)
    return json.loads(text)


class Counter(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def run(self) -> Any:
        query = {name: values[0] for name, values in parse_qs(urlsplit(self.path).query).items()}
        if "call" in query:
            return ask(os.environ["PACELINE_SERVICE"] + "/count/" + query["call"], {})

        storage = os.environ["PACELINE_STATE"] + self.headers["Paceline-Shard-State"]
        state = ask(storage)
        values = state["values"]
        if self.command == "POST":
            time.sleep(float(query.get("sleep", 0)))
            name = "alarms" if "Paceline-Shard-Alarm" in self.headers else "count"
            if name == "alarms" and values.get("refuses"):
                raise Refused(500, "the key refuses its alarm")

            if query.get("refuses") != "0":
                values[name] = values.get(name, 0) + 1
            if "refuses" in query:
                values["refuses"] = int(query["refuses"])
            if "alarm" in query:
                state["alarm"] = float(query["alarm"])
            ask(storage, state)
        return values | {"node": os.environ["PACELINE_NODE"]}

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, result = 412, None
        while status == 412:
            try:
                status, result = 200, self.run()
            except Refused as refusal:
                status, result = refusal.args
            except Exception as error:
                status, result = 500, repr(error)

        body = json.dumps(result).encode()
        self.send_response(status if status in (200, 421) else 500)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST

    def log_message(self, *args: Any) -> None:
        pass


ThreadingHTTPServer.request_queue_size = 128
address = os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])
ThreadingHTTPServer(address, Counter).serve_forever()

#!/usr/bin/env python3
"""The web server, which passes each turn to handler.py."""
import hmac
import json
import os
import traceback
from concurrent.futures import ThreadPoolExecutor, wait
from http.server import BaseHTTPRequestHandler
from socket import AF_INET, AF_INET6
from socketserver import ThreadingTCPServer

import dependencies  # noqa: F401 (it must precede the handler's imports)
from handler import handle

HOST = os.environ.get("PACELINE_ADDRESS", "127.0.0.1")
PORT = int(os.environ.get("PORT", "8080"))
WORKERS = ThreadPoolExecutor(max_workers=1000)


def run(turn: bytes) -> bytes:
    """Return the reply to a turn, which is empty if the handler has failed."""
    try:
        return json.dumps(handle(json.loads(turn)), allow_nan=False).encode()
    except Exception:
        traceback.print_exc()
        return b""


def run_line(line: bytes) -> bytes:
    """Return the response to a line of a batch. Both begin with the turn's label."""
    label, _, turn = line.partition(b" ")
    return b"%s %s\n" % (label, run(turn) or b"failed")


class Turns(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # keeps each connection, and so its thread
    wbufsize = -1  # sends the head together with the body
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        self.respond(200 if self.path == "/healthz" else 404)

    def do_POST(self) -> None:
        if not self.is_from_node():
            self.respond(403)
            return

        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.headers["Content-Type"] == "text/x-paceline-batch":
            self.respond_to_batch(body.splitlines())
        elif reply := run(body):
            self.respond(200, reply)
        else:
            self.respond(500)

    def respond_to_batch(self, lines: list[bytes]) -> None:
        """Run the turns side by side, and every 2 ms send the replies that are ready."""
        running = {WORKERS.submit(run_line, line) for line in lines}
        self.send_response_only(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        while running:
            self.wfile.flush()
            done, running = wait(running, timeout=0.002)
            if chunk := b"".join(turn.result() for turn in done):
                self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
        self.wfile.write(b"0\r\n\r\n")

    def is_from_node(self) -> bool:
        """Check the instance's secret. Without one, as in a debugger, refuse only web pages."""
        secret = os.environ.get("PACELINE_TURN_SECRET")
        if not secret:
            return "Origin" not in self.headers
        given = self.headers.get("Paceline-Shard-Secret", "")
        return hmac.compare_digest(given.encode(), secret.encode())

    def respond(self, status: int, body: bytes = b"") -> None:
        self.send_response_only(status)
        if status != 200:  # an unread body must not pass for the next request
            self.send_header("Connection", "close")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingTCPServer):  # unlike HTTPServer, it listens without a DNS lookup
    address_family = AF_INET6 if ":" in HOST else AF_INET
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128  # the default of 5 drops connections


Server((HOST, PORT), Turns).serve_forever()

"""The web server of both services, which passes each turn to a handler."""
import hmac
import json
import os
import traceback
from http.server import BaseHTTPRequestHandler
from socket import AF_INET, AF_INET6
from socketserver import ThreadingTCPServer
from typing import Any, Callable

HOST = os.environ.get("PACELINE_ADDRESS", "127.0.0.1")
PORT = int(os.environ.get("PORT", "8080"))


class Server(ThreadingTCPServer):  # unlike HTTPServer, it listens without a DNS lookup
    address_family = AF_INET6 if ":" in HOST else AF_INET
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128  # the default of 5 drops connections


def serve(handle: Callable[[dict[str, Any]], dict[str, Any]]) -> None:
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

            try:
                turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                reply = json.dumps(handle(turn), allow_nan=False).encode()
            except Exception:
                traceback.print_exc()
                self.respond(500)
            else:
                self.respond(200, reply)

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

    Server((HOST, PORT), Turns).serve_forever()

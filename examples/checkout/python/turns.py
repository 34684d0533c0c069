"""The web server of both services: a WSGI application for a handler, and a server for it."""
import hmac
import json
import traceback
from http.server import BaseHTTPRequestHandler
from os import environ
from socket import AF_INET, AF_INET6
from socketserver import ThreadingTCPServer
from typing import Any, Callable

Application = Callable[[dict[str, Any], Any], list[bytes]]

HOST = environ.get("PACELINE_ADDRESS", "127.0.0.1")
PORT = int(environ.get("PORT", "8080"))


def is_from_node(request: dict[str, Any]) -> bool:
    """Check the instance's secret. Without one, as in a debugger, refuse only web pages."""
    secret = environ.get("PACELINE_TURN_SECRET")
    if not secret:
        return "HTTP_ORIGIN" not in request
    given = request.get("HTTP_PACELINE_SHARD_SECRET", "")
    return hmac.compare_digest(given.encode(), secret.encode())


def wsgi(handle: Callable[[dict[str, Any]], dict[str, Any]]) -> Application:
    """Pass each turn to handle, and respond to any other request as to a health check."""
    def app(request: dict[str, Any], start_response: Any) -> list[bytes]:
        status, reply = "200 OK", b""
        is_turn = request["REQUEST_METHOD"] == "POST"
        try:
            if is_turn and not is_from_node(request):
                status = "403 Forbidden"
            elif is_turn:
                turn = json.loads(request["wsgi.input"].read(int(request["CONTENT_LENGTH"])))
                reply = json.dumps(handle(turn), allow_nan=False).encode()
        except Exception:  # gunicorn would take a failed call for a lost client, and not respond
            traceback.print_exc()
            status = "500 Internal Server Error"

        start_response(status, [("Content-Length", str(len(reply)))])
        return [reply]

    return app


class Server(ThreadingTCPServer):  # unlike HTTPServer, it listens without a DNS lookup
    address_family = AF_INET6 if ":" in HOST else AF_INET
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128  # the default of 5 drops connections


def serve(app: Application) -> None:
    """Serve an application from wsgi. Unlike wsgiref's server, this one keeps its connections."""
    class Turns(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1  # sends the head together with the body
        disable_nagle_algorithm = True

        def do_POST(self) -> None:
            request: dict[str, Any] = {
                "REQUEST_METHOD": self.command,
                "CONTENT_LENGTH": self.headers["Content-Length"],
                "wsgi.input": self.rfile,
            }
            for name, value in self.headers.items():
                request["HTTP_" + name.upper().replace("-", "_")] = value
            self.wfile.writelines(app(request, self.start_response))

        do_GET = do_POST

        def start_response(self, status: str, headers: list[tuple[str, str]]) -> None:
            self.send_response_only(int(status[:3]))
            if status != "200 OK":  # an unread body must not pass for the next request
                self.send_header("Connection", "close")
            for name, value in headers:
                self.send_header(name, value)
            self.end_headers()

    Server((HOST, PORT), Turns).serve_forever()

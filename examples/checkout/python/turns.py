"""The web server of both services: a WSGI application for a handler, and a server for it."""
import hmac
import json
import traceback
from os import environ
from socket import AF_INET, AF_INET6
from socketserver import TCPServer, ThreadingMixIn
from typing import Any, Callable
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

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


class Server(ThreadingMixIn, WSGIServer):
    address_family = AF_INET6 if ":" in HOST else AF_INET
    daemon_threads = True
    request_queue_size = 128  # the default of 5 drops connections

    def server_bind(self) -> None:  # unlike WSGIServer's, it makes no DNS lookup
        TCPServer.server_bind(self)
        self.server_name, self.server_port = HOST, PORT
        self.setup_environ()


class Quiet(WSGIRequestHandler):
    def log_request(self, code: Any = "-", size: Any = "-") -> None:
        pass


def serve(app: Application) -> None:
    server = Server((HOST, PORT), Quiet)
    server.set_app(app)
    server.serve_forever()

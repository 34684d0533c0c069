#!/usr/bin/env python3
"""Carts with turns. An operator can migrate them, and an idle one deletes itself."""
import hmac
import json
import traceback
from http.server import BaseHTTPRequestHandler
from os import environ
from socket import AF_INET, AF_INET6
from socketserver import ThreadingTCPServer
from typing import Any

IDLE_SECONDS = float(environ.get("IDLE_SECONDS", 24 * 60 * 60))


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    cart = turn["values"].get("cart")
    is_own_message = turn["kind"] == "message" and turn.get("from") == turn["key"]
    if is_own_message and isinstance(turn["body"], str):  # its timer
        return expire(turn, cart)
    if turn["kind"] != "request":  # an unknown message waits for a version that knows it
        return {"status": 400}
    if turn["method"] == "GET":
        return {"body": cart} if cart else {"status": 404}
    if turn.get("operator"):  # no client can cause this
        return {"values": {"cart": cart | {"currency": "EUR"}}} if cart else {}
    if not isinstance(turn["body"], dict):
        return {"status": 400, "text": "a cart is a JSON object"}

    return {"values": {"cart": turn["body"] | {"version": turn["id"]}},
            "send": [] if cart else [timer(turn, turn["id"])]}


def expire(turn: dict[str, Any], cart: dict[str, Any] | None) -> dict[str, Any]:
    """Delete a cart that has not changed since its timer was sent, or else send the next timer."""
    if cart and cart["version"] != turn["body"]:
        return {"send": [timer(turn, cart["version"])]}
    return {"values": {"cart": None}}


def timer(turn: dict[str, Any], version: str) -> dict[str, Any]:
    """Return a delayed message to the turn's own key, which need not be UTF-8."""
    to = {"toBase64": turn["keyBase64"]} if "keyBase64" in turn else {"to": turn["key"]}
    return to | {"body": version, "delay": IDLE_SECONDS}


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
        secret = environ.get("PACELINE_TURN_SECRET")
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
    address_family = AF_INET6 if ":" in environ["PACELINE_ADDRESS"] else AF_INET
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128  # the default of 5 drops connections


Server((environ["PACELINE_ADDRESS"], int(environ["PORT"])), Turns).serve_forever()

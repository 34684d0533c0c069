#!/usr/bin/python3
"""A chat service whose rooms each live in the memory of one instance; see docs/shard-protocol.md.

POST /rooms/NAME/messages adds a message, and GET lists them. The proxy sends each request to the
room's owner. The SQLite file in $DATABASE stands for a database that all instances reach.
"""

import json
import os
import sqlite3
import threading
import time
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler
from socket import AF_INET, AF_INET6
from socketserver import ThreadingTCPServer
from typing import Any, NamedTuple
from urllib.error import HTTPError
from urllib.request import Request, urlopen

INSTANCE = os.environ["PACELINE_INSTANCE"]
KEYSPACE = "rooms"


class Shard(NamedTuple):
    shard: int
    epoch: int
    generation: int


lock = threading.Lock()  # held during a request, so that no shard is released in the middle of one
owned: dict[Shard, dict[str, list[str]]] = {}  # the messages of each loaded room, by shard

db = sqlite3.connect(os.environ["DATABASE"], timeout=20, check_same_thread=False)
db.executescript("""
    CREATE TABLE IF NOT EXISTS rooms (room TEXT PRIMARY KEY, epoch INTEGER);
    CREATE TABLE IF NOT EXISTS messages (room TEXT, number INT, text TEXT, UNIQUE (room, number));
""")


def call(path: str, body: object = None, etag: str = "") -> Any:
    """Calls /v1/instances/INSTANCE/shards on this instance's node."""
    request = Request(f"{os.environ['PACELINE_API']}/v1/instances/{INSTANCE}/shards{path}")
    request.add_header("Authorization", "Bearer " + os.environ.get("PACELINE_TOKEN", ""))
    if etag:
        request.add_header("If-None-Match", etag)
    if body is not None:
        request.add_header("Content-Type", "application/json")
        request.data = json.dumps(body).encode()
    return urlopen(request, timeout=40)


def release(shards: list[Shard]) -> None:
    call(f"/{KEYSPACE}/release", {"shards": [s._asdict() for s in shards]}).close()


def take(mine: dict[str, Any]) -> None:
    """Serves the shards that this instance owns, and releases those that are to move."""
    generations = {k["name"]: k.get("generation", 0) for k in mine["keyspaces"]}
    states = {Shard(s["shard"], s["epoch"], generations[KEYSPACE]): s["state"]
              for s in mine["shards"] if s["keyspace"] == KEYSPACE}
    global owned
    with lock:
        owned = {s: owned.get(s, {}) for s, state in states.items() if state == "owned"}

    # Every message is in the database already. Otherwise, this is the place to save.
    if leaving := [s for s, state in states.items() if state == "releasing"]:
        release(leaving)


def follow() -> None:
    """Watches this instance's shards. Without its node, the instance serves those it has."""
    query, etag = "", ""
    while True:
        try:
            with call(query, etag=etag) as response:
                take(json.load(response))
                query = f"?index={response.headers['Paceline-Index']}&wait=30s"
                etag = response.headers["ETag"]
        except (OSError, HTTPException) as error:
            if not (isinstance(error, HTTPError) and error.code == 304):
                print("cannot follow the shards:", error, flush=True)
                query, etag = "", ""
                time.sleep(1)


def serve(shard: Shard, room: str, text: str | None) -> list[str] | None:
    """Returns a room's messages after adding text, if any, or None if it has another owner."""
    if shard not in owned:
        return None
    messages = owned[shard].get(room)
    if messages is not None and text is None:
        return messages

    with db:  # fencing: once an owner has used a room, the database rejects all earlier owners
        claim = db.execute("""INSERT INTO rooms VALUES (?, ?) ON CONFLICT (room) DO UPDATE
            SET epoch = excluded.epoch WHERE epoch <= excluded.epoch""", [room, shard.epoch])
        if claim.rowcount == 0:
            del owned[shard]
            threading.Timer(1, release, [[shard]]).start()  # in case the cluster has not noticed
            return None
        if messages is None:
            rows = db.execute("SELECT text FROM messages WHERE room = ? ORDER BY number", [room])
            messages = [stored for stored, in rows]
        if text is not None:
            messages = [*messages, text]
            db.execute("INSERT INTO messages VALUES (?, ?, ?)", [room, len(messages), text])

    owned[shard][room] = messages
    return messages


class Chat(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length or "Transfer-Encoding" in self.headers:  # cut off, or chunked
            return self.send_error(411)
        room = self.headers["Paceline-Shard-Key"]
        if room is None:  # a health check, which does not come through the proxy
            return self.respond(200 if self.path == "/healthz" else 404, {})

        shard = Shard(*(int(self.headers["Paceline-Shard" + suffix])
                        for suffix in ("", "-Epoch", "-Generation")))
        text = body.decode(errors="replace") if self.command == "POST" else None
        with lock:
            messages = serve(shard, room, text)
        if messages is None:  # nothing was done, so the proxy may send the request again
            return self.respond(421, {})

        name, value = ("messages", messages) if text is None else ("number", len(messages))
        self.respond(200, {name: value, "instance": INSTANCE, "epoch": shard.epoch})

    do_POST = do_GET

    def respond(self, status: int, result: object) -> None:
        body = json.dumps(result).encode() + b"\n"
        self.send_response(status)
        if status == 421:
            self.send_header("Paceline-Shard-Refused", "true")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingTCPServer):  # unlike HTTPServer, it listens without a DNS lookup
    address_family = AF_INET6 if ":" in os.environ["PACELINE_ADDRESS"] else AF_INET
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128  # the default of 5 drops connections


threading.Thread(target=follow, daemon=True).start()
Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Chat).serve_forever()

#!/usr/bin/python3
"""POST /k/KEY?alarm=SECONDS counts a request, and sets an alarm.

The key's name says what its alarm does. FAILS is "alarms" or "clients" for a broken version.
With WORKERS, gunicorn serves with that many workers.
"""
import os
import sys
import time
from socketserver import ThreadingMixIn
from urllib.parse import parse_qs
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

from storage import ask, count


def ring(key, path):
    kind, _, name = key.partition("-")
    if os.environ.get("FAILS") == "alarms" or kind == "broken":
        return 500
    if kind == "repeats":
        return count(path, "alarms", alarm=5)

    if kind == "pays":
        time.sleep(0.05)  # so that all alarms which the instance may get have begun
        ask(os.environ["PACELINE_SERVICE"] + "/k/paid-" + name, {})
    if kind.startswith("sleeps"):
        count(path, "begun")
        time.sleep(int(kind.removeprefix("sleeps")))
    return count(path, "alarms")


def serve(request):
    path = request["HTTP_PACELINE_SHARD_STATE"]
    if "HTTP_PACELINE_SHARD_ALARM" in request:
        return ring(request["HTTP_PACELINE_SHARD_KEY"], path)
    if os.environ.get("FAILS") == "clients":
        return 500
    query = parse_qs(request["QUERY_STRING"])
    return count(path, "requests", **{name: float(values[0]) for name, values in query.items()})


def app(request, respond):
    request["wsgi.input"].read(int(request.get("CONTENT_LENGTH") or 0))
    respond(f"{serve(request)} Done", [("Content-Length", "2")])
    return [b"{}"]


class Server(ThreadingMixIn, WSGIServer):
    request_queue_size = 1024
    daemon_threads = True


class Quiet(WSGIRequestHandler):
    def log_message(self, *args):
        pass


if __name__ == "__main__":
    host, port = os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])
    if "WORKERS" in os.environ:
        flags = f"--chdir {sys.path[0]} --workers {os.environ['WORKERS']} --bind {host}:{port}"
        os.execv(sys.executable, [sys.executable, "-m", "gunicorn", *flags.split(), "tasks:app"])
    make_server(host, port, app, Server, Quiet).serve_forever()

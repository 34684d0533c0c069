import os
import threading

import redis
import socketio
from server import OTHER_URL, URL, eventually, expect, run
from werkzeug.serving import make_server


def broadcast():
    server = socketio.Server(async_mode="threading", client_manager=socketio.RedisManager(URL))
    http = make_server("127.0.0.1", 0, socketio.WSGIApp(server), threaded=True)
    threading.Thread(target=http.serve_forever, daemon=True).start()

    received = []
    browser = socketio.Client()
    browser.on("news", received.append)
    browser.connect(f"http://127.0.0.1:{http.server_port}", transports="polling", wait_timeout=30)
    eventually(lambda: redis.from_url(URL).pubsub_channels("socketio"))

    socketio.RedisManager(OTHER_URL, write_only=True).emit("news", {"text": "hello"})
    eventually(lambda: received)
    expect(received, [{"text": "hello"}])


# The manager's thread never ends.
try:
    run(globals())
except Exception as error:
    print(repr(error), flush=True)
    os._exit(1)
os._exit(0)

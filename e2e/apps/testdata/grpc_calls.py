"""Make gRPC calls to examples/grpc on one channel.

Usage: grpc_calls.py DIRECTORY_WITH_GENERATED_CODE HOST:PORT

Each line of input, "FUNCTION ID", starts a call. When it ends, "ID ok" or "ID ERROR" is printed.
"""

import os
import queue
import sys
import threading
import time
from collections.abc import Iterator

import grpc

sys.path.insert(0, sys.argv[1])
from shop_pb2 import Request  # noqa: E402
from shop_pb2_grpc import ShopStub  # noqa: E402

Metadata = list[tuple[str, str]]

PIECES = 20
PIECE = bytes(16 << 10)
PAUSE_SECONDS = 0.15

shop = ShopStub(grpc.insecure_channel(sys.argv[2]))


def paced() -> Iterator[int]:
    """Count on a schedule, so that a busy machine does not add up delays."""
    began = time.monotonic()
    for count in range(PIECES):
        time.sleep(max(0, began + count * PAUSE_SECONDS - time.monotonic()))
        yield count


def order(metadata: Metadata) -> None:
    reply = shop.Order(Request(data=b"tea"), metadata=metadata)
    assert reply.data == b"tea", reply


def invalid(metadata: Metadata) -> None:
    shop.Order(Request(), metadata=metadata)


def report(metadata: Metadata) -> None:
    shop.Report(Request(), metadata=metadata)


def upload(metadata: Metadata) -> None:
    reply = shop.Upload((Request(data=PIECE) for _ in paced()), metadata=metadata)
    assert reply.size == PIECES * len(PIECE), reply


def download(metadata: Metadata) -> None:
    replies = [reply.data for reply in shop.Download(Request(data=b"tea"), metadata=metadata)]
    assert replies == [b"t", b"e", b"a"], replies


def chat(metadata: Metadata) -> None:
    """Send each message after the reply to the last, which hangs if either way is buffered."""
    outbox: queue.Queue[Request | None] = queue.Queue()
    replies = shop.Chat(iter(outbox.get, None), metadata=metadata)
    try:
        for count in paced():
            outbox.put(Request(data=bytes([count])))
            reply = next(replies)
            assert reply.data == bytes([count]), reply
    finally:
        outbox.put(None)

    assert list(replies) == []


FUNCTIONS = {f.__name__: f for f in (order, invalid, report, upload, download, chat)}


def run(function: str, request_id: str) -> None:
    result = "ok"
    try:
        FUNCTIONS[function]([("x-request-id", request_id)])
    except Exception as error:
        result = " ".join(repr(error).split())

    os.write(sys.stdout.fileno(), f"{request_id} {result}\n".encode())


for line in sys.stdin:
    threading.Thread(target=run, args=line.split(), daemon=True).start()

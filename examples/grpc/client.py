"""Call the shop over one connection, and print which instances replied.

Usage: client.py HOST:PORT
"""

import sys
from collections import Counter

import grpc
from shop_pb2 import Request
from shop_pb2_grpc import ShopStub

TIMEOUT_SECONDS = 60


def main(address: str) -> None:
    with grpc.insecure_channel(address) as channel:
        shop = ShopStub(channel)

        replies = [shop.Order(Request(data=b"tea"), timeout=TIMEOUT_SECONDS) for _ in range(60)]
        for instance, calls in Counter(reply.instance for reply in replies).items():
            print(f"{calls} calls reached {instance}")

        words = [Request(data=b"hello"), Request(data=b"goodbye")]
        for reply in shop.Chat(iter(words), timeout=TIMEOUT_SECONDS):
            print("chat:", reply.data.decode())


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])

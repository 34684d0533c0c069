"""What the Python programs share. Each takes the name of a use as its argument."""
import os
import sys
import time

HOST = "127.0.0.1"
PORT = int(os.environ["REDIS_PORT"])
CLUSTER_PORT = int(os.environ["REDIS_CLUSTER_PORT"])
URL = f"redis://{HOST}:{PORT}"
# Another node of the same cluster.
OTHER_URL = f"redis://{HOST}:{os.environ['REDIS_OTHER_PORT']}"
PATIENCE = 30


def expect(got, want):
    if got != want:
        raise AssertionError(f"got {got!r}, want {want!r}")


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(condition)
        time.sleep(0.02)


def run(uses):
    uses[sys.argv[1]]()

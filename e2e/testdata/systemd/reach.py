"""A handler for the Python starter, which reports whether its process can open a path."""
import os
import socket
import sys
from typing import Any


def reach(path: str) -> str:
    """Read a file or connect to a socket. Return "open", "denied" or another error."""
    try:
        if path.endswith(".sock"):
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(path)
        else:
            os.close(os.open(os.path.expandvars(path), os.O_RDONLY))
    except PermissionError:
        return "denied"
    except OSError as error:
        return str(error)
    return "open"


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    return {"body": {"result": reach(turn["body"]["path"])}}


if __name__ == "__main__":
    print(reach(sys.argv[1]))

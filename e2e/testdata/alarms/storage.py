"""The protocol of durable keys, for the programs beside this file."""
import json
import os
from urllib.error import HTTPError
from urllib.request import Request, urlopen


def ask(url, body=None):
    data = None if body is None else json.dumps(body).encode()
    token = {"Authorization": "Bearer " + os.environ["PACELINE_TOKEN"]}
    with urlopen(Request(url, data, token)) as response:
        return json.load(response)


def count(path, name, **more):
    """Adds one to a value of the key, and returns the status for the request."""
    url = os.environ["PACELINE_STATE"] + path
    for _ in range(100):
        try:
            state = ask(url)
            values = {name: state["values"].get(name, 0) + 1}
            ask(url, {"revision": state["revision"], "values": values} | more)
            return 200
        except HTTPError as error:
            if error.code != 412:
                return 421 if error.code == 421 else 500
    return 500

"""A chat that numbers, stores and publishes each turn of a listener, for the starter's server."""
import os
from typing import Any


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    kind, values = turn["kind"], turn["values"]
    if kind == "request":
        return {"body": values}

    listener, present = turn["listener"], values.get("present", {})
    name = turn["query"] if kind == "open" else turn["attachment"]
    number = values.get("count", 0) + 1
    event = {"number": number, "kind": kind, "listener": listener, "name": name,
             "text": turn.get("text") or turn.get("reason"), "version": os.environ.get("VERSION")}
    if kind == "open":
        present[listener] = name
    if kind == "close":
        present.pop(listener, None)

    reply: dict[str, Any] = {
        "values": {"count": number, "present": present, f"log/{number:08}": event},
        "publish": [{"body": event}],
    }
    if kind == "open":
        user = turn["headers"].get("x-forwarded-user", [""])[0]
        reply.update(attachment=name, body={**event, "present": present, "user": user})
    return reply

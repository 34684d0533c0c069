"""A shopping cart. Each cart is a durable key, and each request to it is a turn.

"paceline docs turns" lists the fields of a turn and of its reply.
Any client can name any cart, so a real shop would check the turn's headers.
"""
from typing import Any

DAY = 24 * 60 * 60


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    """Return the response and the changes to the cart, which Paceline commits exactly once."""
    items = turn["values"].get("items", [])

    if turn["kind"] == "alarm":  # nothing was added for a day
        return {"values": {"items": None}}
    # Refuse an unknown message, so that it waits for a version that knows it.
    # It holds up later messages between the same two keys.
    if turn["kind"] != "request":
        return {"status": 400}
    if turn["method"] != "POST":
        return {"body": {"items": items}}

    name = turn["body"].get("name") if isinstance(turn["body"], dict) else None
    if not isinstance(name, str):
        return {"status": 400, "body": {"error": "an item needs a name"}}

    items = [*items, name]
    return {"values": {"items": items}, "alarm": DAY, "body": {"items": items}}

"""A chat. Each room is a durable key, and what happens on its WebSockets are turns.

"paceline docs listeners" explains them.
Any client can enter any room under any name, so a real chat would check the headers of "open".
"""
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs

PAGE = Path(__file__).with_name("page.html").read_text(encoding="utf-8")


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    """Return the changes to the room, and the frames that Paceline sends after their commit."""
    posts, present = turn["values"].get("posts", []), turn["values"].get("present", {})

    if turn["kind"] == "open":  # the body is the first frame
        name = parse_qs(turn["query"]).get("name", ["guest"])[0][:40]
        present[turn["listener"]] = name
        return {"values": {"present": present}, "body": {"posts": posts, "present": present},
                "attachment": name, "publish": [{"body": {"present": {turn["listener"]: name}}}]}
    if turn["kind"] == "frame":
        post = {"name": turn["attachment"], "text": (turn["text"] or "")[:280]}
        return {"values": {"posts": [*posts[-49:], post]}, "publish": [{"body": {"posts": [post]}}]}
    if turn["kind"] == "close":  # comes once for each opening, even if its node has died
        present.pop(turn["listener"], None)
        return {"values": {"present": present or None},
                "publish": [{"body": {"present": {turn["listener"]: None}}}]}
    # Refuse an unknown message, so that it waits for a version that knows it.
    # It holds up later messages between the same two keys.
    if turn["kind"] != "request":
        return {"status": 400}
    return {"headers": {"Content-Type": "text/html; charset=utf-8"}, "text": PAGE}

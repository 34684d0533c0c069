#!/usr/bin/env python3
"""Bookings. Each seat is a durable key, so it is sold once, and two indexes list the seats.

The keys of users and events store nothing. They only spread the lists over the instances.
"""
import re
from typing import Any
from urllib.parse import parse_qs

import session
import webserver

PRICES = {"a": 5000, "b": 3000, "c": 1500}  # in cents, by row
SEAT = re.compile(r"seat-(?P<event>[a-z0-9]{1,40})-(?P<row>[abc])[1-9][0-9]?")
PAGE = 20
SECOND_SWEEP_SECONDS = 600  # far longer than a turn can take


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    if turn["kind"] == "message":
        return receive(turn)
    if turn["kind"] != "request":
        return {"status": 400}

    address, token = session.read(turn)
    if not address:
        return {"status": 401}
    if not turn["reads"]:
        return {"read": {"group": "accounts", "key": address, "body": {"session": token}}}
    if turn["reads"][0]["status"] != 200:
        return {"status": 401}

    user, seat = turn["reads"][0]["body"], SEAT.fullmatch(turn["key"])
    kind, _, name = turn["key"].partition("-")
    match turn["method"], kind:
        case "POST", _ if seat:
            return book(turn, user["id"], seat["event"], PRICES[seat["row"]])
        case "DELETE", _ if is_booked_by(turn, user["id"]):
            return {"values": {"booking": None}, "status": 204}  # its entries end with it
        case "GET", "user" if name == user["id"]:
            return list_bookings(turn, name)
        case "GET", "event" if user["isOrganizer"] and len(name) <= 40:
            return report(turn, name)
    return {"status": 404}


def book(turn: dict[str, Any], user: str, event: str, price: int) -> dict[str, Any]:
    if "booking" in turn["values"]:
        return {"status": 409, "body": "that seat is taken"}

    summary = {"seat": turn["key"], "price": price}
    return {"values": {"booking": {"user": user, "price": price, "time": turn["time"]}},
            "index": {"by-user": {"at": [user, turn["time"]], "body": summary},
                      "by-event": {"at": [event], "body": {"price": price}}},
            "status": 201, "body": summary}


def is_booked_by(turn: dict[str, Any], user: str) -> bool:
    return "booking" in turn["values"] and turn["values"]["booking"]["user"] == user


def list_bookings(turn: dict[str, Any], user: str) -> dict[str, Any]:
    """Return a page of a user's bookings, the newest first. No cursor can leave the prefix."""
    if len(turn["reads"]) == 1:
        after = parse_qs(turn["query"]).get("after", [""])[0]
        return {"read": {"index": "by-user", "prefix": [user], "reverse": True,
                         "limit": PAGE, "after": after}}

    page = turn["reads"][1]
    return {"body": {"bookings": [entry["body"] for entry in page["entries"]],
                     "next": page["cursor"] if page["more"] else None}}


def report(turn: dict[str, Any], event: str) -> dict[str, Any]:
    if len(turn["reads"]) == 1:
        return {"read": {"index": "by-event", "prefix": [event], "count": True, "sum": "price"}}
    return {"body": {"sold": turn["reads"][1]["count"], "revenue": turn["reads"][1]["sum"]}}


def receive(turn: dict[str, Any]) -> dict[str, Any]:
    match turn.get("fromGroup"), turn["body"]:
        case "accounts", {"type": "erase"}:
            # A booking whose session was checked before the deletion can commit after the
            # first sweep has listed the index. The second sweep finds it.
            sweep_again = next_sweep(turn, "") | {"delay": SECOND_SWEEP_SECONDS}
            return {"send": [next_sweep(turn, ""), sweep_again]}
        case None, {"type": "sweep", "after": str(after)}:
            return sweep(turn, after)
        case None, {"type": "cancel", "user": str(user)}:  # the seat may have been sold again
            return {"values": {"booking": None}} if is_booked_by(turn, user) else {}
    return {"status": 400}  # an unknown message waits for a version that knows it


def sweep(turn: dict[str, Any], after: str) -> dict[str, Any]:
    """Cancel one page of a deleted user's bookings, and go on with the next."""
    user = turn["key"].removeprefix("user-")
    if not turn["reads"]:
        return {"read": {"index": "by-user", "prefix": [user], "limit": PAGE, "after": after}}

    page = turn["reads"][0]
    send = [{"to": e["key"], "body": {"type": "cancel", "user": user}} for e in page["entries"]]
    if page["more"]:
        send.append(next_sweep(turn, page["cursor"]))
    return {"send": send}


def next_sweep(turn: dict[str, Any], after: str) -> dict[str, Any]:
    return {"to": turn["key"], "body": {"type": "sweep", "after": after}}


if __name__ == "__main__":
    webserver.serve(handle)

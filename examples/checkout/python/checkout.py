#!/usr/bin/env python3
"""A checkout. Each order is a durable key: it is charged once, and its client gets the outcome."""
import json
import os
import re
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import turns

PAYMENTS_URL = os.environ.get("PAYMENTS_URL", "http://127.0.0.1:9100")


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    kind, order = turn["kind"], turn["body"]
    if kind == "task":  # has no lock and no state; it may be slow, fail, and run again
        return {"result": charge(turn["key"], order["total"], idempotency_key=turn["id"])}
    if kind == "result":  # exactly one for each task, with the task's body
        state = turn["result"] or "uncertain"  # a failed task may have charged
        invoice = {"group": "billing", "to": order["customer"], "body": {"total": order["total"]}}
        return {"values": {"state": state, "client": None},
                "send": [invoice] if state == "paid" else [],
                "respond": [{"to": turn["values"]["client"], "body": state}]}
    if kind != "request":  # an unknown message waits for a version that knows it
        return {"status": 400}
    if turn["method"] != "POST" or turn["values"]:  # an order is charged once
        return {"body": turn["values"].get("state")}
    if not is_valid(order):
        return {"status": 400, "body": "an order needs a customer and a total in cents"}
    return {"values": {"state": "open", "client": turn["id"]},
            "tasks": [{"body": {"customer": order["customer"], "total": order["total"]}}],
            "defer": True}


def is_valid(order: Any) -> bool:
    """Check all that later turns rely on, because they cannot refuse the order."""
    if not isinstance(order, dict):
        return False

    customer, total = order.get("customer"), order.get("total")
    is_key = isinstance(customer, str) and re.fullmatch(r"[\w-]{1,64}", customer, re.ASCII)
    return bool(is_key) and type(total) is int and 0 < total <= 100_000_000


def charge(order: str, total: int, idempotency_key: str) -> str:
    """Return "paid" or "declined". Raise an exception if the provider has said neither."""
    body = json.dumps({"order": order, "total": total}).encode()
    headers = {"Content-Type": "application/json", "Idempotency-Key": idempotency_key}
    try:
        with urlopen(Request(PAYMENTS_URL + "/charges", body, headers), timeout=20):
            return "paid"
    except HTTPError as error:
        if error.code == 402:
            return "declined"
        raise


app = turns.wsgi(handle)

if __name__ == "__main__":
    turns.serve(app)

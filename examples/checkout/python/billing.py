#!/usr/bin/env python3
"""Billing. Each customer is a durable key, and gets one invoice for each paid order."""
from typing import Any

import turns


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    count, total = turn["values"].get("count", 0), turn["values"].get("total", 0)
    if turn["kind"] == "request":  # clients can only read
        return {"body": {"invoices": count, "total": total}}

    body = turn["body"] if isinstance(turn["body"], dict) else {}
    is_invoice = type(body.get("total")) is int and "type" not in body
    if turn["kind"] != "message" or turn.get("fromGroup") != "checkout" or not is_invoice:
        return {"status": 400}  # an unknown message waits for a version that knows it

    invoice = {"order": turn["from"], "total": body["total"]}
    return {"values": {"count": count + 1, "total": total + invoice["total"],
                       f"invoices/{count + 1:08}": invoice}}


app = turns.wsgi(handle)

if __name__ == "__main__":
    turns.serve(app)

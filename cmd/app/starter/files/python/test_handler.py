"""Tests of the handler, which need no cluster: python3 -m unittest"""
import unittest
from typing import Any

import dependencies  # noqa: F401 (it must precede the handler's imports)
from flow import Flow
from handler import handle


def turn(**fields: Any) -> dict[str, Any]:
    return {"kind": "request", "method": "GET", "body": None, "values": {}, **fields}


class CartTest(unittest.TestCase):
    def test_a_new_cart_is_empty(self) -> None:
        self.assertEqual(handle(turn()), {"body": {"items": []}})

    def test_an_item_is_added(self) -> None:
        reply = handle(turn(method="POST", body={"name": "tea"}, values={"items": ["milk"]}))
        self.assertEqual(reply["values"], {"items": ["milk", "tea"]})

    def test_an_item_needs_a_name(self) -> None:
        reply = handle(turn(method="POST", body=["tea"]))
        self.assertEqual(reply["status"], 400)

    def test_the_alarm_empties_the_cart(self) -> None:
        reply = handle(turn(kind="alarm", values={"items": ["tea"]}))
        self.assertEqual(reply["values"], {"items": None})

    def test_an_unknown_message_is_refused(self) -> None:
        self.assertEqual(handle(turn(kind="message")), {"status": 400})

    def test_each_cart_keeps_its_items_for_a_day(self) -> None:
        flow = Flow(self, handle)
        flow.request("anna", "POST", "/carts/anna/items", body={"name": "tea"})
        self.assertEqual(flow.request("anna", "GET", "/carts/anna")["body"], {"items": ["tea"]})
        self.assertEqual(flow.request("ben", "GET", "/carts/ben")["body"], {"items": []})

        flow.wait(24 * 60 * 60)
        self.assertEqual(flow.request("anna", "GET", "/carts/anna")["body"], {"items": []})

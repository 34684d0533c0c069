"""Tests of the handler, which need no cluster: python3 -m unittest"""
import unittest
from typing import Any

import dependencies  # noqa: F401 (it must precede the handler's imports)
from handler import handle


def turn(kind: str, **fields: Any) -> dict[str, Any]:
    return {"kind": kind, "listener": "1a", "attachment": "anna", "values": {}, **fields}


class ChatTest(unittest.TestCase):
    def test_a_newcomer_gets_the_room_and_the_others_get_the_change(self) -> None:
        reply = handle(turn("open", query="name=anna", values={"present": {"2b": "ben"}}))
        self.assertEqual(reply["body"]["present"], {"2b": "ben", "1a": "anna"})
        self.assertEqual(reply["publish"], [{"body": {"present": {"1a": "anna"}}}])

    def test_a_post_is_stored_and_published(self) -> None:
        reply = handle(turn("frame", text="hello"))
        self.assertEqual(reply["values"], {"posts": [{"name": "anna", "text": "hello"}]})
        self.assertEqual(reply["publish"], [{"body": reply["values"]}])

    def test_a_closed_listener_is_not_present(self) -> None:
        reply = handle(turn("close", values={"present": {"1a": "anna", "2b": "ben"}}))
        self.assertEqual(reply["values"], {"present": {"2b": "ben"}})

    def test_an_unknown_message_is_refused(self) -> None:
        self.assertEqual(handle(turn("message")), {"status": 400})

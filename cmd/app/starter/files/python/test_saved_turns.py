"""Runs each turn-*.json in this folder, which "paceline durable save-turn" writes.

The handler's own calls to the outside do happen, with the turn's real id.
"""
import json
import os
import unittest
from pathlib import Path

import dependencies  # noqa: F401 (it must precede the handler's imports)
from handler import handle


class SavedTurnsTest(unittest.TestCase):
    def test_no_saved_turn_fails(self) -> None:
        for file in sorted(Path(__file__).parent.glob("turn-*.json")):
            with self.subTest(file.name):
                turn = json.loads(file.read_bytes())
                is_task = turn["kind"] == "task"
                if is_task and os.environ.get("RUN_SAVED_TASKS") != "1":
                    self.fail("this task would call the outside again; RUN_SAVED_TASKS=1 allows it")

                reply = handle(turn)
                json.dumps(reply, allow_nan=False)

                status = reply.get("status") or 200
                has_client = turn["kind"] in ("request", "open", "frame")
                self.assertLess(status, 500 if has_client else 300, reply)
                self.assertFalse(reply.get("error"), "the task gives up")
                self.assertFalse(is_task and reply.get("result") is None, "the task has no result")
                self.assertFalse(reply.get("read"), "add these values to the file's reads")
                if "REDACTED" in file.read_text("utf-8"):
                    self.assertNotIn(status, (401, 403), "put a credential into the file's headers")

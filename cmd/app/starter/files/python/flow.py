"""Lets a test take requests across keys and groups; see "paceline flow --help"."""
import json
import shutil
import subprocess
import unittest
from pathlib import Path
from typing import Any, Callable

Handler = Callable[[dict[str, Any]], dict[str, Any]]


class Flow:
    """The keys of the services in this folder and in any others, until the test ends."""

    def __init__(self, test: unittest.TestCase, handle: Handler, *folders: str) -> None:
        if not shutil.which("paceline"):
            test.skipTest("a flow needs paceline on the PATH")

        self.handle = handle
        self.handlers: dict[str, Handler] = {}  # for the groups that handle does not serve
        self.process = subprocess.Popen(
            ["paceline", "flow", ".", *folders], cwd=Path(__file__).parent,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        test.addCleanup(self.process.communicate)

    def request(self, key: str, method: str, path: str, **fields: Any) -> Any:
        """Return status, headers, body and text. The fields are group, headers, body and text."""
        return self.step({"key": key, "method": method, "path": path, **fields})

    def wait(self, seconds: float) -> None:
        """Move the clock, and run the alarms, timers and tasks that become due."""
        self.step({"wait": seconds})

    def step(self, step: dict[str, Any]) -> Any:
        line = self.exchange(step)
        while "turn" in line:
            line = self.exchange(self.handlers.get(line["group"], self.handle)(line["turn"]))
        if "error" in line:
            raise AssertionError(line["error"])
        return line.get("response")

    def exchange(self, value: Any) -> Any:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(json.dumps(value, allow_nan=False).encode() + b"\n")
        self.process.stdin.flush()
        return json.loads(self.process.stdout.readline() or '{"error": "paceline flow has ended"}')

"""The session cookie. It names its account, so any turn knows which key to ask."""
import re
from typing import Any

ADDRESS = re.compile(r"[a-z0-9._+-]{1,64}@[a-z0-9.-]{1,190}")
COOKIE = re.compile(rf"(?:^|; *)sid=({ADDRESS.pattern}):([0-9a-f]{{64}})")


def cookie(address: str, token: str, seconds: int) -> str:
    return f"sid={address}:{token}; Path=/; Max-Age={seconds}; HttpOnly; Secure; SameSite=Lax"


def read(turn: dict[str, Any]) -> tuple[str, str]:
    """Return the address and the token that a client claims; both are empty without a cookie."""
    found = COOKIE.search("; ".join(turn["headers"].get("cookie", [])))
    return (found[1], found[2]) if found else ("", "")

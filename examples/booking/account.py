#!/usr/bin/env python3
"""Accounts. Each is a durable key that is named after its address, so no two can share one."""
import hashlib
import hmac
import secrets
from datetime import datetime
from typing import Any

import session
import webserver

SESSION_SECONDS = 30 * 24 * 60 * 60
MAX_SESSIONS = 20


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    if turn["kind"] == "question":
        return answer(turn)
    if turn["kind"] != "request":  # an unknown message waits for a version that knows it
        return {"status": 400}

    account = turn["values"].get("account")
    match turn["method"], turn["path"].split("/")[3:]:
        case "POST", []:
            return register(turn)
        case "POST", ["sessions"]:
            return log_in(turn)
        case "POST", ["organizer"] if account and turn.get("operator"):  # no client can cause it
            return {"values": {"account": account | {"isOrganizer": True}}}
        case "DELETE", rest:
            return delete(turn, rest)
    return {"status": 404}


def answer(turn: dict[str, Any]) -> dict[str, Any]:
    """Return who has a session. An address without an account has no values, and so no session."""
    match turn["body"]:
        case {"session": str(token)} if digest(token) in sessions_of(turn):
            account = turn["values"]["account"]
            return {"status": 200, "body": {name: account[name] for name in ("id", "isOrganizer")}}
    return {"status": 401}


def register(turn: dict[str, Any]) -> dict[str, Any]:
    password = password_of(turn)
    if not session.ADDRESS.fullmatch(turn["key"]) or len(password) < 8:
        return {"status": 400, "body": "use a lower-case address, and 8 or more characters"}
    if "account" in turn["values"]:
        return {"status": 409, "body": "that address is taken"}

    # Bookings name the ID, so they have no address, and never belong to its next owner.
    salt = secrets.token_hex(16)
    account = {"id": secrets.token_hex(16), "isOrganizer": False,
               "salt": salt, "hash": hash_password(password, salt)}
    return {"values": {"account": account}, "status": 201}


def log_in(turn: dict[str, Any]) -> dict[str, Any]:
    account = turn["values"].get("account")
    given = hash_password(password_of(turn), account["salt"]) if account else ""
    if not account or not hmac.compare_digest(given, account["hash"]):
        return {"status": 401}

    token = secrets.token_hex(32)
    sessions = sessions_of(turn) | {digest(token): now(turn) + SESSION_SECONDS}
    return {"values": {"sessions": dict(list(sessions.items())[-MAX_SESSIONS:])},
            "headers": {"Set-Cookie": session.cookie(turn["key"], token, SESSION_SECONDS)},
            "body": {"user": account["id"]}}


def delete(turn: dict[str, Any], path: list[str]) -> dict[str, Any]:
    """End the client's session, all sessions, or the account."""
    _, token = session.read(turn)
    sessions = sessions_of(turn)
    if sessions.pop(digest(token), None) is None:
        return {"status": 401}

    match path:
        case ["sessions", "current"]:
            return {"values": {"sessions": sessions or None}, "status": 204}
        case ["sessions"]:
            return {"values": {"sessions": None}, "status": 204}
        case []:
            user = "user-" + turn["values"]["account"]["id"]
            return {"values": {"account": None, "sessions": None}, "status": 204,
                    "send": [{"group": "bookings", "to": user, "body": {"type": "erase"}}]}
    return {"status": 404}


def sessions_of(turn: dict[str, Any]) -> dict[str, float]:
    """Return when each valid session ends, by the digest of its token, with the oldest first."""
    stored = turn["values"].get("sessions", {})
    return {name: end for name, end in stored.items() if end > now(turn)}


def password_of(turn: dict[str, Any]) -> str:
    password = turn["body"].get("password") if isinstance(turn["body"], dict) else None
    return password if isinstance(password, str) else ""


def hash_password(password: str, salt: str) -> str:
    encoded = password.encode(errors="surrogatepass")
    return hashlib.scrypt(encoded, salt=bytes.fromhex(salt), n=2**14, r=8, p=5).hex()


def digest(token: str) -> str:
    """Only this is stored, so an export of the values has no valid cookie."""
    return hashlib.sha256(token.encode(errors="surrogatepass")).hexdigest()


def now(turn: dict[str, Any]) -> float:
    return datetime.fromisoformat(turn["time"].replace("Z", "+00:00")).timestamp()


if __name__ == "__main__":
    webserver.serve(handle)

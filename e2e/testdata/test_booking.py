"""Tests of examples/booking. They run in a copy of its folder, with the starter's flow.py."""
import unittest

import account
import booking
from flow import Flow

ANNA, BEN = "anna@example.com", "ben@example.com"
PASSWORD = {"password": "correct horse"}

account.hash_password = lambda password, salt: account.digest(password + salt)  # scrypt is slow


class BookingTest(unittest.TestCase):
    def setUp(self):
        self.flow = Flow(self, booking.handle)
        self.flow.handlers["accounts"] = account.handle

    def account(self, method, address, rest="", **fields):
        return self.flow.request(address, method, f"/accounts/{address}{rest}", **fields)

    def call(self, method, key, headers, query=""):
        path = f"/bookings/{key}{query}"
        return self.flow.request(key, method, path, group="bookings", headers=headers)

    def log_in(self, address):
        """Register an address unless it is taken, and return its ID and a session's headers."""
        self.account("POST", address, body=PASSWORD)
        response = self.account("POST", address, "/sessions", body=PASSWORD)
        cookie = response["headers"]["set-cookie"][0].split(";")[0]
        return response["body"]["user"], {"Cookie": cookie}

    def test_an_address_has_one_owner(self):
        self.log_in(ANNA)
        other = {"password": "another one"}
        self.assertEqual(self.account("POST", ANNA, body=other)["status"], 409)
        self.assertEqual(self.account("POST", ANNA.upper(), body=other)["status"], 400)
        self.assertEqual(self.account("POST", ANNA, "/sessions", body=other)["status"], 401)
        self.assertEqual(self.account("POST", BEN, "/sessions", body=other)["status"], 401)

    def test_sessions_end(self):
        (user, first), (_, second), (_, third) = (self.log_in(ANNA) for _ in range(3))

        def statuses(*sessions):
            return [self.call("GET", f"user-{user}", s)["status"] for s in sessions]

        stolen = {"Cookie": first["Cookie"].replace(ANNA, BEN)}
        self.assertEqual(statuses({}, stolen, first), [401, 401, 200])
        self.account("DELETE", ANNA, "/sessions/current", headers=first)
        self.assertEqual(statuses(first, second), [401, 200])
        self.account("DELETE", ANNA, "/sessions", headers=second)
        self.assertEqual(statuses(second, third), [401, 401])

        _, last = self.log_in(ANNA)
        self.flow.wait(account.SESSION_SECONDS)
        self.assertEqual(statuses(last), [401])

    def test_a_user_cannot_act_for_another(self):
        (anna, annas), (_, bens) = self.log_in(ANNA), self.log_in(BEN)
        self.assertEqual(self.call("POST", "seat-opera-a1", annas)["status"], 201)
        self.assertEqual(self.call("POST", "seat-opera-a1", bens)["status"], 409)
        self.assertEqual(self.call("DELETE", "seat-opera-a1", bens)["status"], 404)
        self.assertEqual(self.call("GET", f"user-{anna}", bens)["status"], 404)
        self.assertEqual(self.account("DELETE", ANNA, headers=bens)["status"], 401)
        self.assertEqual(self.account("POST", BEN, "/organizer", headers=bens)["status"], 404)
        self.assertEqual(self.call("GET", "event-opera", bens)["status"], 404)

    def test_bookings_come_in_pages_and_end_with_their_user(self):
        user, annas = self.log_in(ANNA)
        seats = [f"seat-opera-a{n}" for n in range(1, 2 * booking.PAGE + 2)]
        for seat in seats:
            self.call("POST", seat, annas)

        listed, after = [], ""
        for _ in range(3):
            page = self.call("GET", f"user-{user}", annas, f"?after={after}")["body"]
            listed, after = listed + [b["seat"] for b in page["bookings"]], page["next"]
        self.assertEqual((listed, after), (seats[::-1], None))

        self.account("DELETE", ANNA, headers=annas)
        _, bens = self.log_in(BEN)
        self.assertEqual({self.call("POST", seat, bens)["status"] for seat in seats}, {201})

    def test_the_second_sweep_finds_a_late_booking(self):
        user, annas = self.log_in(ANNA)
        self.account("DELETE", ANNA, headers=annas)

        # This is the answer that a booking has got just before the deletion.
        self.flow.handlers["accounts"] = lambda turn: {"status": 200, "body": {"id": user}}
        self.assertEqual(self.call("POST", "seat-opera-a1", annas)["status"], 201)
        self.flow.handlers["accounts"] = account.handle

        _, successors = self.log_in(ANNA)
        self.assertEqual(self.call("POST", "seat-opera-a1", successors)["status"], 409)
        self.assertEqual(self.call("POST", "seat-opera-a2", successors)["status"], 201)

        self.flow.wait(booking.SECOND_SWEEP_SECONDS)
        self.assertEqual(self.call("POST", "seat-opera-a1", successors)["status"], 201)
        self.assertEqual(self.call("POST", "seat-opera-a2", successors)["status"], 409)

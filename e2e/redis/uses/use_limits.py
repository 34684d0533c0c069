from limits import parse, storage, strategies
from server import URL, expect, run

store = storage.storage_from_string(URL)
rate = parse("2/hour")


def exhaust(limiter):
    expect([limiter.hit(rate, "alice") for _ in range(3)], [True, True, False])
    expect(limiter.hit(rate, "bob"), True)


def fixed_window():
    exhaust(strategies.FixedWindowRateLimiter(store))


def moving_window():
    exhaust(strategies.MovingWindowRateLimiter(store))


def reset():
    fixed_window()
    store.reset()
    fixed_window()


run(globals())

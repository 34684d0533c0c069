import flask
import redis
from server import URL, expect, run

app = flask.Flask(__name__)
r = redis.from_url(URL)


def session():
    from flask_session import Session

    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=r)
    Session(app)

    @app.route("/")
    def visit():
        flask.session["visits"] = flask.session.get("visits", 0) + 1
        return str(flask.session["visits"])

    alice, bob = app.test_client(), app.test_client()
    expect([browser.get("/").text for browser in (alice, alice, bob)], ["1", "2", "1"])
    expect(len(r.keys("session:*")), 2)


def caching():
    from flask_caching import Cache

    cache = Cache(app, config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": URL})
    calls = []

    @cache.memoize(600)
    def square(n):
        calls.append(n)
        return n * n

    expect([square(3), square(3)], [9, 9])
    cache.delete_memoized(square)
    expect(square(3), 9)
    expect(calls, [3, 3])

    cache.clear()
    expect(r.dbsize(), 0)


run(globals())

import django
import redis
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import caches
from server import URL, expect, run

settings.configure(SECRET_KEY="test", CACHES={
    "default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL},
    "one": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL + "/1"},
})
django.setup()
default = caches["default"]


def cache():
    default.set("cart", {"apples": 2})
    expect(default.get("cart"), {"apples": 2})
    expect(default.add("cart", {}), False)

    default.set("hits", 1)
    expect(default.incr("hits", 2), 3)

    with default.lock("job"):
        expect(default.lock("job").acquire(blocking=False), False)

    default.clear()
    expect(default.get("cart"), None)


def delete_pattern():
    for key in "page:1", "page:2", "user:1":
        default.set(key, 1)
    expect(default.delete_pattern("page:*"), 2)
    expect(default.keys("*"), ["user:1"])


def sessions():
    session = SessionStore()
    session["user"] = "alice"
    session.save()
    key = session.session_key
    expect(SessionStore(key)["user"], "alice")

    session.flush()
    expect(SessionStore(key).get("user"), None)


def set_many():
    values = {f"key{i}": i for i in range(50)}
    default.set_many(values, timeout=600)
    expect(dict(default.get_many(values)), values)
    expect(0 < default.ttl("key7") <= 600, True)


def database():
    caches["one"].set("name", "one")
    expect([caches["one"].get("name"), default.get("name")], ["one", None])
    expect(redis.from_url(URL + "/1").dbsize(), 1)


run(globals())

import redis
from server import CLUSTER_PORT, HOST, PATIENCE, PORT, expect, run

r = redis.Redis(HOST, PORT)


def strings(client=r):
    keys = {f"user:{i}".encode() for i in range(50)}
    for key in keys:
        client.set(key, b"\xff" + key, ex=600)
    client.set("other", 1)

    expect(client.get("user:7"), b"\xffuser:7")
    expect(client.get("absent"), None)
    expect(0 < client.ttl("user:7") <= 600, True)
    expect(set(client.scan_iter("user:*")), keys)


def lock():
    first, second = r.lock("job", timeout=60), r.lock("job", timeout=60)
    expect(first.acquire(blocking=False), True)
    expect(second.acquire(blocking=False), False)

    first.extend(600)
    expect(r.ttl("job") > 60, True)

    first.release()
    expect(second.acquire(blocking=False), True)


def count_visit(pipe):
    pipe.incr("hits").expire("hits", 600).set("last", "alice").get("hits")
    expect(pipe.execute(), [1, True, True, b"1"])
    expect(r.mget("hits", "last"), [b"1", b"alice"])


def plain_pipeline():
    count_visit(r.pipeline(transaction=False))


def pipeline():
    count_visit(r.pipeline())


def transaction():
    r.set("balance", 10)
    seen = []

    def double(pipe):
        seen.append(int(pipe.get("balance")))
        if len(seen) == 1:
            r.incr("balance")  # on another connection, so the first attempt must fail
        pipe.multi()
        pipe.set("balance", 2 * seen[-1])

    r.transaction(double, "balance")
    expect(seen, [10, 11])
    expect(r.get("balance"), b"22")


def database():
    one = redis.Redis(HOST, PORT, db=1)
    r.set("name", "zero")
    one.set("name", "one")
    expect([r.get("name"), one.get("name")], [b"zero", b"one"])


def cluster():
    client = redis.RedisCluster(HOST, CLUSTER_PORT)
    strings(client)
    expect(client.eval_ro("return redis.call('get', KEYS[1])", 1, "other"), b"1")


def cluster_publish():
    client = redis.RedisCluster(HOST, CLUSTER_PORT)
    listener = client.pubsub()
    listener.subscribe("news")
    expect(listener.get_message(timeout=PATIENCE)["type"], "subscribe")

    client.publish("news", "hello")
    expect(listener.get_message(timeout=PATIENCE)["data"], b"hello")


run(globals())

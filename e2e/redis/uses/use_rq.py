import redis
from rq import Queue, SimpleWorker
from server import URL, expect, run


def job():
    queue = Queue(connection=redis.from_url(URL))
    added = queue.enqueue("operator.add", 2, 3)
    SimpleWorker([queue], connection=queue.connection).work(burst=True)
    expect(added.result, 5)


run(globals())

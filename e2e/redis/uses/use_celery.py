import threading

import redis
from celery import Celery
from celery.contrib.testing.worker import start_worker
from server import OTHER_URL, PATIENCE, URL, eventually, expect, run


def broker():
    app = Celery(broker=URL, backend="cache+memory://")

    @app.task
    def add(a, b):
        return a + b

    result = add.delay(2, 3)
    with start_worker(app, perform_ping_check=False):
        expect(result.get(timeout=PATIENCE, interval=0.02), 5)


def results():
    client, worker = Celery(backend=URL), Celery(backend=OTHER_URL)

    def finish():
        eventually(lambda: redis.from_url(URL).pubsub_channels("celery-task-meta-*"))
        worker.backend.mark_as_done("task-1", 5)

    threading.Thread(target=finish, daemon=True).start()
    expect(client.AsyncResult("task-1").get(timeout=PATIENCE), 5)
    expect(Celery(backend=URL).AsyncResult("task-1").state, "SUCCESS")


run(globals())

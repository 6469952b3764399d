"""The worker programs for the `long_job` test, one for each queue client.

Usage: `python -m tests.clients.jobs.long_workers QUEUE SERVERS`. Each queue is named after its client.
"""

import asyncio
import json
import os
import sys
import time
from pathlib import Path

from celery import Celery

from quorumlog.clients import jobs
from tests.docs.blocks import blocks


def note(journal: str, event: str) -> None:
    with Path(journal).open("a") as file:
        print(event, os.getpid(), time.strftime("%X"), file=file)


def long_job(journal: str, seconds: float) -> None:
    note(journal, "began")
    time.sleep(seconds)
    note(journal, "ended")


async def long_async_job(job: jobs.Job) -> None:
    journal, seconds = job.json()
    note(journal, "began")
    await asyncio.sleep(seconds)
    note(journal, "ended")


def work_with_celery(servers: str) -> None:
    app = Celery(broker=f"quorumlog://{servers}", task_acks_late=True)
    app.task(name="long_job")(long_job)
    app.worker_main(["worker", "--pool=prefork", "--concurrency=1", "--loglevel=INFO", f"--hostname={os.getpid()}@trial"])


def work_with_threads(servers: str) -> None:
    jobs.Worker(servers, {"threads": lambda job: long_job(*job.json())}).run()


def work_with_asyncio(servers: str) -> None:
    asyncio.run(jobs.AsyncWorker(servers, {"asyncio": long_async_job}).run())


def work_with_confluent(servers: str) -> None:
    """Run the confluent-kafka worker from docs/reference/queues.md on the queue "confluent"."""
    [code] = [block for block in blocks("docs/reference/queues.md", "python") if "ShareConsumer" in block]
    names: dict = {}
    exec(code.replace('"images"', '"confluent"'), names)
    names["work"](servers, lambda job: long_job(*json.loads(job.value())))


WORKERS = {
    "celery": work_with_celery,
    "threads": work_with_threads,
    "asyncio": work_with_asyncio,
    "confluent": work_with_confluent,
}

if __name__ == "__main__":
    WORKERS[sys.argv[1]](sys.argv[2])

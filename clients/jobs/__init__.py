"""Send and run the jobs of queues, with threads or with asyncio. docs/features/workers.md is the guide.

    from quorumlog.clients import jobs

    jobs.Sender("localhost:9092").send("images", {"file": "cat.png"})
    jobs.Worker("localhost:9092", {"images": resize}, concurrency=4).run()

Change here: how handlers are called. admin/sharing/ fetches, locks and acknowledges the jobs.
"""

from quorumlog.clients.jobs.job import Job, Reject, Retry
from quorumlog.clients.jobs.sender import AsyncSender, Sender
from quorumlog.clients.jobs.worker import AsyncWorker, Worker

__all__ = ["AsyncSender", "AsyncWorker", "Job", "Reject", "Retry", "Sender", "Worker"]

"""A retrying service for kill tests, which fails each record as often as its value says, then writes it to a target topic.

python -m tests.clients.retries.service BOOTSTRAP_SERVERS SOURCE_TOPIC TARGET_TOPIC [INSTANCE]
"""

import os
import signal
import sys

from quorumlog.clients import retries

GROUP = "billing"
KILLS = "kills"  # the process
TOO_LARGE = "too large"  # what the service produces
DELAYS = ("100ms", "300ms")


def main(servers: str, source: str, target: str, instance: str = "") -> None:
    billing = retries.Handler(GROUP, delays=DELAYS)

    @billing.on(source)
    def charge(record: retries.Record) -> None:
        plan = record.json()
        if plan == KILLS:
            os.kill(os.getpid(), signal.SIGKILL)
        record.send(target, f"{record.partition} {record.offset}", record.key)
        if plan == TOO_LARGE:
            record.send(target, os.urandom(2_000_000))
        elif record.attempt <= plan:
            raise ValueError(f"attempt {record.attempt}")

    signal.signal(signal.SIGTERM, lambda *_: billing.stop())
    # A static member that starts again has its partitions at once.
    membership = {"group.instance.id": instance} if instance else {"session.timeout.ms": 6000}
    billing.run({"bootstrap.servers": servers, **membership})


if __name__ == "__main__":
    main(*sys.argv[1:])

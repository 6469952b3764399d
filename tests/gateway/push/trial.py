"""Creates a topic with a push subscription, and follows its deliveries."""

import itertools
import json

from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.cli.main import quorumlog
from tests.gateway.push.receivers import Hook
from tests.support.waiting import wait_until

NUMBERS = itertools.count()


class SubscriptionHarness:
    """A harness that creates a topic, writes to it, and manages a push subscription of the same name with the CLI."""

    def __init__(self, cluster, stack):
        self.cluster, self.stack, self.name = cluster, stack, f"trial{next(NUMBERS)}"
        cluster.create_topic(self.name, partitions=2)
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})

    def run(self, command, *words, status=0):
        named = [] if command == "list" else [self.name]
        result = CliRunner().invoke(quorumlog, ["subscriptions", command, *named, *words, "-b", self.cluster.bootstrap_servers])
        assert result.exit_code == status, result.output
        return json.loads(result.stdout) if "json" in words else result.output

    def subscribe(self, *options, **hook):
        self.hook = self.stack.enter_context(Hook(**hook))
        self.stack.callback(self.end)
        words = ["--topic", self.name, "--url", self.hook.url, "--backoff", "10ms", "--output", "json", *options]
        self.secret = self.run("create", *words)["secret"]
        return self.hook

    def end(self):
        """Delete the subscription if it exists, so that no gateway calls the receiver's port after it is released."""
        self.hook.closing.set()
        if any(one["name"] == self.name for one in self.run("list", "--output", "json")):
            self.run("delete")

    def write(self, *values, **fields):
        for value in values:
            self.producer.produce(self.name, value, **fields)
        assert self.producer.flush(30) == 0

    def status(self):
        return self.run("describe", "--output", "json")

    def wait_for(self, **wanted):
        return wait_until(lambda: (found := self.status()).items() >= wanted.items() and found)

    def failure(self):
        return wait_until(lambda: self.status()["last_failure"])["reason"]

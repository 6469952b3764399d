"""Push gateways and webhook receivers as processes that can be killed. Running this module starts a receiver."""

import os
import random
import subprocess
import sys

from standardwebhooks import Webhook

from tests.gateway.push.receivers import LOOPBACK, Hook


class Process:
    def __init__(self, words, log):
        self._words, self.log = [sys.executable, *map(str, words)], log

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def start(self):
        with open(self.log, "ab") as log:
            self._running = subprocess.Popen(self._words, stdout=log, stderr=log)

    def kill(self):
        self._running.kill()
        self._running.wait()

    def check(self):
        assert self._running.poll() is None, self.log.read_text()[-2000:]


def url_of(hook):
    """Return the receiver's URL with a loopback IP address, so that a gateway needs no DNS lookup."""
    return f"http://{LOOPBACK}:{hook.port}/"


def gateway(servers, hooks, log, *options):
    allowed = ",".join(f"{LOOPBACK}:{hook.port}" for hook in hooks)
    main = "from quorumlog.cli.main import main; main()"
    return Process(["-c", main, "gateway", "-b", servers, "--port", 0, "--push-allow", allowed, *options], log)


def receiver(hook, secret, accepted, failing_share, log):
    """Return a webhook receiver process, not yet started, that listens on the port of `hook`.

    `hook` only reserves the port, so that no other program can take it while the receiver restarts.
    """
    return Process(["-m", __name__, hook.port, secret, accepted, failing_share], log)


def serve(port, secret, accepted, failing_share):
    """Run a webhook receiver that verifies signatures, fails a share of requests, and saves accepted bodies to a file.

    Each body is written before the response is sent.
    """
    file, verifier = os.open(accepted, os.O_WRONLY | os.O_APPEND | os.O_CREAT), Webhook(secret)

    def respond(request):
        hook.requests.clear()
        verifier.verify(request.body, dict(request.headers), json_parse=False)
        if random.random() < float(failing_share):
            return random.choice([500, 500, 503])
        os.write(file, request.body + b"\n")
        return 204

    with Hook(respond, port=int(port)) as hook:
        hook.closing.wait()


if __name__ == "__main__":
    serve(*sys.argv[1:])

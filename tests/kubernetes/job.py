"""The setup, step runner and cleanup that the two Kubernetes test jobs share."""

import os
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from tests import kubernetes
from tests.kubernetes.namespace import InstalledRelease, Namespace

Step = Callable[[InstalledRelease], None]


def run_step(step: Step, release: InstalledRelease) -> None:
    began = time.monotonic()
    step(release)
    release.settle()
    print(f"{step.__name__}: {time.monotonic() - began:.0f} s", flush=True)


def run_job(trial: Callable[[Namespace, Collection[str]], None], steps: Sequence[Step]) -> None:
    """Run a trial in a new namespace, with the steps that the command line names, or with all."""
    names = [step.__name__ for step in steps]
    if not set(sys.argv[1:]) <= set(names) or not {"KUBECONFIG", "QUORUMLOG_IMAGE", "QUORUMLOG_OLD_IMAGE"} <= set(os.environ):
        sys.exit(f"{kubernetes.__doc__}\nThe steps are {', '.join(names)}.")
    with tempfile.TemporaryDirectory(prefix="quorumlog-volumes-") as directory:
        namespace = Namespace(Path(directory))
        try:
            namespace.create()
            trial(namespace, sys.argv[1:] or names)
        except BaseException:
            namespace.print_logs()
            raise
        finally:
            namespace.delete()

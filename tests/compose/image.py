"""Checks of the container image: its size, its libraries, and the test cluster of docs/reference/testcontainers.md."""

import tenacity

from tests.compose.stack import IMAGE, UnhealthyError, run

CONFINED = ("--read-only", "--cap-drop", "ALL", "--network", "none")
IN_MEMORY = "quorumlog local up --memory --faults-port 19000 --listen-host 0.0.0.0"
TRIAL = """
import ctypes, os, pathlib, ssl, sys
assert os.getuid() == 10001
assert ssl.create_default_context().get_ca_certs(), "no certificate authorities"
assert os.path.exists(ssl.__cached__), "the standard library has no bytecode"
for folder in filter(None, sys.path):
    for module in pathlib.Path(folder).rglob("*.so"):
        ctypes.CDLL(module)  # fails if a shared library is missing
"""


def check_image() -> None:
    """Print the image's size, and check its user, its libraries and the health of an in-memory cluster in it.

    Raises EngineError or UnhealthyError.
    """
    # The sum of the layers: with containerd's store, `docker image inspect` tells the compressed size.
    size = sum(map(int, run(["docker", "history", "--human=false", "--format", "{{.Size}}", IMAGE], timeout_s=30).split()))
    print(f"  {size / 1e6:.0f} MB")
    container = run(["docker", "run", "--detach", "--health-interval=1s", *CONFINED, IMAGE, *IN_MEMORY.split()], 60).strip()
    try:
        run(["docker", "exec", container, "python", "-c", TRIAL], timeout_s=60)
        _wait_until_healthy(container)
    finally:
        run(["docker", "rm", "--force", "--volumes", container], timeout_s=60)


@tenacity.retry(
    retry=tenacity.retry_if_exception_type(UnhealthyError),
    wait=tenacity.wait_fixed(0.2),
    stop=tenacity.stop_after_delay(90),
    reraise=True,
)
def _wait_until_healthy(container: str) -> None:
    state = run(["docker", "inspect", "--format", "{{.State.Health.Status}} {{json .State}}", container], timeout_s=30)
    if not state.startswith("healthy"):
        raise UnhealthyError(f"the cluster in memory is {state}")

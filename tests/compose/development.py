"""A check of the Compose file in docs/guides/connect.md, with clients in a container and on the host."""

import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import httpx2
import yaml

from quorumlog.local.layout import ReservedPorts
from tests.compose.stack import IMAGE, run
from tests.docs.blocks import blocks
from tests.support.waiting import wait_until

APPLICATION = """
export QUORUMLOG_BOOTSTRAP_SERVER=$KAFKA_BOOTSTRAP_SERVERS
quorumlog topics describe orders
echo 'order 1' | quorumlog produce orders
quorumlog schema list --registry $SCHEMA_REGISTRY_URL
"""
# Nothing listens on this port of the container.
PROXIES = dict.fromkeys(("http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY"), "http://127.0.0.1:3128")


def check_development_setup(compose: Sequence[str], image: str = IMAGE) -> None:
    """Run the guide's Compose file on free ports, and check that clients in containers and on the host can connect.

    Raises EngineError or AssertionError.
    """
    with ExitStack() as stack:
        ports = ReservedPorts(1)
        stack.callback(ports.release)
        kafka, console, registry = (f"127.0.0.1:{ports.base_port + offset}" for offset in (0, 100, 200))
        text = blocks("docs/guides/connect.md", "yaml")[0]
        project = yaml.safe_load(
            text.replace("127.0.0.1:9092", kafka).replace("127.0.0.1:9292", registry).replace("127.0.0.1:19080", console)
        )
        services = project["services"]
        del services["app"]["build"]
        services["app"] |= {"image": image, "command": "true"}
        services["topics"]["image"] = image
        services["quorumlog"] |= {
            "image": image,
            "read_only": True,
            "cap_drop": ["ALL"],
            "healthcheck": {"interval": "1s", "retries": 90},
        }
        services["quorumlog"]["environment"] |= PROXIES
        file = Path(stack.enter_context(tempfile.TemporaryDirectory()), "compose.yaml")
        file.write_text(yaml.safe_dump(project))
        command = [*compose, "--project-name", f"quorumlog-development-test-{ports.base_port}", "--file", str(file)]
        stack.callback(run, [*command, "down", "--volumes"], 120)

        run([*command, "up", "--detach"], 240)  # unlike `run` of docker-compose 1, it waits until `topics` has ended
        run([*command, "run", "--no-deps", "--rm", "-T", "app", "sh", "-ec", APPLICATION], 240)
        consume = ["quorumlog", "consume", "orders", "--max", "1", "--format", "{value}"]
        assert run([sys.executable, "-m", *consume, "-b", kafka], 60) == "order 1\n"
        assert run([*command, "exec", "-T", "quorumlog", *consume], 60) == "order 1\n"
        assert httpx2.get(f"http://{registry}/subjects", trust_env=False, timeout=30).json() == []
        assert httpx2.get(f"http://{console}/api/cluster", trust_env=False, timeout=30).json()["is_healthy"]
        _check_lost_store_is_refused(command)


def _check_lost_store_is_refused(compose: Sequence[str]) -> None:
    """Delete the store of the running node, and check that its next start advises a rebuild instead of beginning anew."""
    run([*compose, "exec", "-T", "quorumlog", "sh", "-c", "rm -r $QUORUMLOG_DATA_DIR/development-*/store"], 60)
    run([*compose, "restart", "--timeout", "0", "quorumlog"], 60)
    wait_until(lambda: "has logs, but its store is missing" in run([*compose, "logs", "quorumlog"], 60), pause_s=1)

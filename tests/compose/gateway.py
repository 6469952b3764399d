"""The gateway of docker-compose's profile `gateway`."""

import httpx2
import tenacity

from tests.compose.ledger import BrokenPromiseError
from tests.compose.stack import Stack


def judge_gateway(stack: Stack, topic: str) -> None:
    """It reaches the nodes. Raises BrokenPromiseError."""
    patient = tenacity.Retrying(
        retry=tenacity.retry_if_exception_type(httpx2.TransportError),
        wait=tenacity.wait_fixed(0.5),
        stop=tenacity.stop_after_delay(60),
        reraise=True,
    )
    with httpx2.Client(base_url=stack.start_gateway(), timeout=30, trust_env=False) as http:
        if not (response := patient(http.get, "topics")).is_success or topic not in response.json():
            raise BrokenPromiseError(f"the gateway's /topics: status {response.status_code}, {response.text}")

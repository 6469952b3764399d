"""A check of the HTTP gateway that the Compose profile `gateway` starts."""

import httpx2
import tenacity

from tests.compose.ledger import BrokenPromiseError
from tests.compose.stack import Stack


def check_gateway(stack: Stack, topic: str) -> None:
    """Start the gateway's container, and check that it lists the topic. Raises BrokenPromiseError."""
    with_retries = tenacity.Retrying(
        retry=tenacity.retry_if_exception_type(httpx2.TransportError),
        wait=tenacity.wait_fixed(0.5),
        stop=tenacity.stop_after_delay(60),
        reraise=True,
    )
    with httpx2.Client(base_url=stack.start_gateway(), timeout=30, trust_env=False) as http:
        if not (response := with_retries(http.get, "topics")).is_success or topic not in response.json():
            raise BrokenPromiseError(f"the gateway's /topics: status {response.status_code}, {response.text}")

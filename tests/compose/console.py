"""A check of the web console that docker-compose starts beside the nodes."""

import httpx2
import tenacity

from tests.compose.ledger import BrokenPromiseError
from tests.compose.stack import Stack


@tenacity.retry(
    retry=tenacity.retry_if_exception_type(httpx2.TransportError),
    wait=tenacity.wait_fixed(0.5),
    stop=tenacity.stop_after_delay(60),
    reraise=True,
)
def check_console(stack: Stack, topic: str, login: dict[str, str] | None = None) -> None:
    """Check that the console serves its files, and reaches the nodes and the registry. Raises BrokenPromiseError.

    With `login`, also check that the console rejects requests before the login.
    """
    with httpx2.Client(base_url=stack.console(), timeout=30, trust_env=False) as http:
        if login:
            if (status := http.get("api/cluster").status_code) != 401:
                raise BrokenPromiseError(f"without a login, the console responds with status {status}")
            http.post("api/session", json=login)
        for path in ("", "static/vendor/preact.js", "api/cluster", f"api/partition?topic={topic}&partition=0", "api/schemas"):
            if not (response := http.get(path)).is_success:
                raise BrokenPromiseError(f"the console's /{path}: status {response.status_code}, {response.text}")

"""An HTTP client for a schema registry: quorumlog's, or any other with Confluent's API."""

import base64
import json
import re
import ssl
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote, urlencode, urlsplit, urlunsplit

from quorumlog.admin.errors import AdminError, InvalidInput, Unavailable
from quorumlog.admin.settings.properties import without_password
from quorumlog.wire.identity import INCARNATION_HEADER

if TYPE_CHECKING:
    import urllib.error
    import urllib.request
    from email.message import Message

__all__ = ["Refusal", "Registry", "Unreachable"]

PROBE_TIMEOUT_S = 3.0
CHECKED_S = 1.0  # for which a server that has shown the incarnation is not asked again
TIMEOUT_S = 30.0  # longer than a node waits for the next leader
AT_ONCE_MAX = 8
ANSWER_BYTES_MAX = 64 << 20
CONTENT_TYPE = "application/vnd.schemaregistry.v1+json"
# Newer registries then send all properties of a schema, also those that older clients do not know.
HEADERS = {"Accept": CONTENT_TYPE, "Content-Type": CONTENT_TYPE, "Confluent-Accept-Unknown-Properties": "true"}
DESCRIPTION = re.compile(r"description:\s*['\"](.*?)['\"],\s*additionalInfo:", re.DOTALL)
ADDED = ("{oldSchema", "{validateFields", "{compatibility")
UNAUTHORIZED, NOT_FOUND = 401, 404


class Refusal(AdminError):
    """An error response of the registry. `error_code` is the one of its body, or the HTTP status."""

    def __init__(self, code: int, message: str, *, status: int) -> None:
        super().__init__(message)
        self.error_code = code
        self.status = status

    @property
    def is_unknown(self) -> bool:
        """Whether the registry responded with 404: there is no such subject, version, schema, setting or route."""
        return self.status == NOT_FOUND


class Unreachable(Unavailable):
    """No registry responds at this URL: either nothing does, or another kind of server.

    `status` is that of its response, if there is one.
    """

    def __init__(self, message: str, *, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


class Registry:
    """A client of a schema registry.

    Requests go to the first of its URLs that responds. It is safe to use from several threads.
    """

    def __init__(
        self,
        urls: Sequence[str],
        context: ssl.SSLContext | None = None,
        login: str = "",
        *,
        is_direct: bool = False,
        token: Callable[[], str] | None = None,
        incarnation: str = "",
    ) -> None:
        """Create the client, without connecting.

        `login` is USER:PASSWORD. A login in a URL (https://USER:PASSWORD@HOST) takes precedence. Without any, the bearer token
        from `token` is sent. With `is_direct`, the proxy that the environment names is not used.

        With the `incarnation` of a cluster, a URL gets requests and credentials only while its server shows that incarnation.
        """
        import urllib.request  # most commands that have --registry do not use one, and it costs a tenth of their start

        from quorumlog.host.trust import client_context

        self._endpoints = [_endpoint(url, login) for url in urls]
        self._token = token
        self._incarnation = incarnation
        self._checked_until: dict[str, float] = {}  # by URL
        https = urllib.request.HTTPSHandler(context=context or client_context())
        self._opener = urllib.request.build_opener(_redirects(), https, *([urllib.request.ProxyHandler({})] if is_direct else []))

    def __str__(self) -> str:
        return self._endpoints[0][0]

    @property
    def has_login(self) -> bool:
        return bool(self._endpoints[0][1] or self._token)

    def get(self, *path: str | int, **query: str | bool) -> Any:
        """Send a GET request, and return the JSON response. Raises the same errors as `send`."""
        return self._request("GET", path, None, query)

    def find(self, *path: str | int, **query: str | bool) -> Any:
        """Send a GET request, and return the JSON response, or None if the status is 404."""
        try:
            return self.get(*path, **query)
        except Refusal as error:
            if error.is_unknown:
                return None
            raise

    def send(self, method: str, *path: str | int, body: Mapping[str, Any] | None = None, **query: str | bool) -> Any:
        """Send a request, and return the JSON response. Query parameters that are False are left out.

        Raises Refusal for an error response, and Unreachable if no URL responds.
        """
        return self._request(method, path, body, query)

    def _request(
        self,
        method: str,
        path: Sequence[str | int],
        body: Mapping[str, Any] | None,
        query: Mapping[str, str | bool],
        timeout_s: float = TIMEOUT_S,
    ) -> Any:
        words = {name: "true" if value is True else value for name, value in query.items() if value is not False}
        target = "/".join(("", *(quote(str(part), safe="") for part in path))) + (f"?{urlencode(words)}" if words else "")
        data = None if body is None else json.dumps(body).encode()
        problems = []
        for endpoint in self._endpoints:
            try:
                self._check_cluster_at(endpoint[0])
                return self._send(method, endpoint, target, data, timeout_s)
            except Unreachable as error:
                problems.append(error)
                if method == "DELETE":
                    break  # it may have been done, and the next registry would not know the subject
        raise Unreachable("; ".join(map(str, problems)), status=problems[-1].status)

    def _send(self, method: str, endpoint: tuple[str, str], target: str, data: bytes | None, timeout_s: float) -> Any:
        import urllib.request

        url, login = endpoint
        request = urllib.request.Request(url + target, data, HEADERS, method=method)
        if login:
            request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(login.encode()).decode()}")
        elif self._token is not None:
            request.add_unredirected_header("Authorization", f"Bearer {self._token()}")
        return self._exchange(url, request, timeout_s)[0]

    def _exchange(self, url: str, request: "urllib.request.Request", timeout_s: float) -> "tuple[Any, Message]":
        """Send a request to the registry at `url`, and return the JSON and the headers of its response."""
        import urllib.error
        from http.client import HTTPException

        try:
            with self._opener.open(request, timeout=timeout_s) as response:
                return json.loads(response.read(ANSWER_BYTES_MAX)), response.headers
        except urllib.error.HTTPError as error:
            with error:
                raise _refusal(error, url) from None
        except (OSError, HTTPException) as error:
            reason = getattr(error, "reason", None) or error
            raise Unreachable(f"no schema registry answers at {url}: {getattr(reason, 'strerror', None) or reason}") from None
        except ValueError:
            raise Unreachable(f"{url} is no schema registry: its answer is not JSON") from None

    def check_reachable(self) -> None:
        """Probe the registry with a short timeout, and raise Unreachable or Refusal if that fails.

        Nodes respond to the probe even while the registry has no leader.
        """
        self._request("GET", (), None, {}, timeout_s=PROBE_TIMEOUT_S)

    # --- whose registry it is; these requests have no credentials

    def shown_incarnation(self) -> str:
        """Return the cluster incarnation that the first responding URL shows, or "" if it has none. Raises Unreachable."""
        problems = []
        for url, _ in self._endpoints:
            try:
                return self._incarnation_at(url)
            except Unreachable as error:
                problems.append(str(error))
        raise Unreachable("; ".join(problems))

    def _check_cluster_at(self, url: str) -> None:
        """Raise Unreachable if the server is not of the expected cluster. Another one can take over the port at any time."""
        if not self._incarnation or time.monotonic() < self._checked_until.get(url, 0.0):
            return
        shown = self._incarnation_at(url)
        if shown != self._incarnation:
            finding = "is the schema registry of another cluster" if shown else "does not show that it belongs to this cluster"
            raise Unreachable(f"{url} {finding}")
        self._checked_until[url] = time.monotonic() + CHECKED_S

    def _incarnation_at(self, url: str) -> str:
        import urllib.request

        try:
            _, headers = self._exchange(url, urllib.request.Request(f"{url}/", headers=HEADERS), PROBE_TIMEOUT_S)
        except (Refusal, Unreachable) as error:
            if error.status is None:
                raise
            return ""  # other registries can want a login for this path, or lack it
        return headers.get(INCARNATION_HEADER, "")

    # --- requests that several commands need

    def subjects(self, *, with_deleted: bool = False) -> list[str]:
        return sorted(self.get("subjects", deleted=with_deleted))

    def versions(self, subject: str, *, with_deleted: bool = False) -> list[int]:
        """Return the version numbers of a subject in ascending order, or an empty list if there is no such subject."""
        return sorted(self.find("subjects", subject, "versions", deleted=with_deleted) or ())

    def level(self, subject: str = "") -> str:
        """Return the compatibility level that applies to a subject, or the global one if no subject is given."""
        # Some registries do not know this parameter.
        config = self.find("config", subject, defaultToGlobal=True) if subject else None
        return str((config or self.get("config"))["compatibilityLevel"]).upper()


def each[Item, Result](items: Iterable[Item], call: Callable[[Item], Result]) -> list[Result]:
    """Call a function for each item, several at a time in threads, and return the results in order."""
    pool = ThreadPoolExecutor(AT_ONCE_MAX, "registry")
    try:
        return list(pool.map(call, items))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # after a failure, or Ctrl-C, the rest is of no use


def reasons_in(messages: Iterable[str]) -> list[str]:
    """Extract the reasons from the messages of a compatibility check, without the schema and settings that registries add."""
    reasons = [DESCRIPTION.search(message) or message for message in messages if not message.startswith(ADDED)]
    return [reason if isinstance(reason, str) else reason[1] for reason in reasons]


def _redirects() -> "urllib.request.BaseHandler":
    """Return a redirect handler that forwards the Authorization header only to the same server."""
    import urllib.request

    class Redirects(urllib.request.HTTPRedirectHandler):
        def redirect_request(self, req: urllib.request.Request, *others: Any, **named: Any) -> urllib.request.Request | None:
            new = super().redirect_request(req, *others, **named)
            login = req.get_header("Authorization")
            if new is not None and login and urlsplit(new.full_url)[:2] == urlsplit(req.full_url)[:2]:
                new.add_unredirected_header("Authorization", login)
            return new

    return Redirects()


def _endpoint(url: str, login: str) -> tuple[str, str]:
    """Split a registry URL into the URL without credentials and its login, which defaults to `login`. Raises InvalidInput."""
    try:
        parts = urlsplit(url.strip())
        is_valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0 and "@" not in "".join(parts[2:])
    except ValueError:
        is_valid = False
    if not is_valid:
        raise InvalidInput(f"{without_password(url)!r} is no URL of a schema registry, such as http://127.0.0.1:19292")
    own, _, host = parts.netloc.rpartition("@")
    return urlunsplit((parts.scheme, host, parts.path.rstrip("/"), "", "")), unquote(own) or login


def _refusal(error: "urllib.error.HTTPError", url: str) -> AdminError:
    """Convert an HTTP error to a Refusal with the registry's message, or to Unreachable if the server is not a registry."""
    try:
        body = json.loads(error.read(ANSWER_BYTES_MAX))
        code = int(body["error_code"])
        message = str(body["message"])
    except ValueError, KeyError, TypeError, OSError:
        if error.code != UNAUTHORIZED:
            return Unreachable(f"{url} is no schema registry: it answers {error.code} {error.reason}", status=error.code)
        code = UNAUTHORIZED
        message = str(error.reason)
    if error.code == UNAUTHORIZED:
        message = f"{url} refuses this client: {message.rstrip('.')}; see --command-config, or QUORUMLOG_REGISTRY_LOGIN"
    return Refusal(code, message, status=error.code)

"""The public keys of the identity provider whose tokens clients bring: from a file, or from the provider (a JWKS document).

They are read at the start, each REFRESH_S, and when a token is signed with an unknown key, because providers replace their keys.
"""

import asyncio
import json
import logging
import urllib.request
from collections.abc import Callable
from http.client import HTTPException
from pathlib import Path
from typing import Any

from joserfc.jwk import KeySet

from quorumlog.host.ports import Worker
from quorumlog.host.sleep import sleep
from quorumlog.host.trust import client_context
from quorumlog.security.sasl.oauthbearer import BearerExchange, public_keys
from quorumlog.security.sasl.token_rules import TokenRules

from ..tasks import wait_at_most

logger = logging.getLogger(__name__)

REFRESH_S = 600.0
PAUSE_S = 5.0  # at least, between two attempts, whatever clients send
TIMEOUT_S = 10.0
DOCUMENT_BYTES_MAX = 1 << 20
HEADERS = {"User-Agent": "quorumlog", "Accept": "application/json, */*"}  # web firewalls refuse the default agent of urllib


class ProviderKeys:
    """The cached public keys of the OAuth identity provider, with which bearer tokens are verified.

    The node owns this object and runs `keep_fresh`. This object owns the worker.
    """

    def __init__(self, source: str, rules: TokenRules, worker: Worker, *, read: Callable[[str], bytes] | None = None) -> None:
        self.keys = KeySet([])
        self.are_current = False  # the last attempt to read the keys has succeeded
        self._source = source
        self._rules = rules
        self._worker = worker
        self._read = read or read_source
        self._is_wanted = asyncio.Event()
        self._was_read = asyncio.Event()

    def exchange(self, now_ms: int) -> BearerExchange:
        """Create an OAUTHBEARER exchange that verifies a token with the keys that are known now."""
        return BearerExchange(self.keys, self._rules, now_ms)

    async def keep_fresh(self) -> None:
        """Reload the keys periodically and on request, until cancelled. If an attempt fails, the previous keys stay in use."""
        while True:
            self._is_wanted.clear()
            await self._refresh()
            self._was_read.set()
            self._was_read = asyncio.Event()
            await sleep(PAUSE_S)
            await wait_at_most(self._is_wanted, REFRESH_S if self.keys else 0)

    async def request_reload(self) -> None:
        """Request a reload of the keys, and wait until the next attempt has ended, for at most TIMEOUT_S."""
        self._is_wanted.set()
        await wait_at_most(self._was_read, TIMEOUT_S)

    def close(self) -> None:
        """Close the worker. Call this after `keep_fresh` has ended."""
        self._worker.close()

    async def _refresh(self) -> None:
        self.are_current = False
        try:
            self.keys = await self._worker.run(lambda: public_keys(json.loads(self._read(self._source))))
            self.are_current = True
        except (OSError, HTTPException, ValueError, RecursionError) as error:
            logger.warning("cannot read the keys of the identity provider from %s: %s", self._source, error)


def read_source(source: str) -> bytes:
    """Return the contents of a file or a URL. Blocks. Raises OSError, HTTPException or ValueError."""
    if "://" not in source:
        return Path(source).read_bytes()
    opener = urllib.request.build_opener(_NoRedirect, urllib.request.HTTPSHandler(context=client_context()))
    with opener.open(urllib.request.Request(source, headers=HEADERS), timeout=TIMEOUT_S) as response:
        document: bytes = response.read(DOCUMENT_BYTES_MAX + 1)
    if len(document) > DOCUMENT_BYTES_MAX:
        raise ValueError(f"the document has more than {DOCUMENT_BYTES_MAX} bytes")
    return document


class _NoRedirect(urllib.request.HTTPRedirectHandler):
    """A urllib handler that refuses redirects, because one could lead to a URL without TLS."""

    def redirect_request(self, *arguments: Any) -> None:
        _request, response, *_, target = arguments
        response.close()
        raise ValueError(f"it redirects to {target!r:.200}; set oauth_keys to the final URL")

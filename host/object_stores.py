"""Opens the object store that a URL names. Only the implementation for that URL is imported."""

from collections.abc import Mapping

from quorumlog.host.object_urls import parse_object_url
from quorumlog.host.objects import TIMEOUT_S, ObjectStore


def open_object_store(url: str, credentials: Mapping[str, str] | None = None, *, timeout_s: float = TIMEOUT_S) -> ObjectStore:
    """Return a client of the object store at `url`, without sending a request.

    `credentials` have obstore's names, such as `access_key_id`. If there are any, the environment provides only the region and
    the CA: no key, token, account or endpoint.
    """
    parsed = parse_object_url(url)
    if not parsed.scheme:
        from quorumlog.host.object_directory import DirectoryObjects

        return DirectoryObjects(parsed.path, timeout_s=timeout_s)
    from quorumlog.host.object_bucket import BucketObjects

    return BucketObjects(parsed, credentials or {}, timeout_s=timeout_s)

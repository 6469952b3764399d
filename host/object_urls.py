"""The URL of an object store: a directory, or `s3://`, `gs://` or `az://` with a bucket, a prefix and options.

    s3://logs/production?endpoint=http://127.0.0.1:8333&region=eu-west-1

A URL appears in settings and messages, so it cannot contain credentials. They come from the environment, or from the caller.
"""

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from urllib.parse import parse_qsl, unquote, urlsplit

from quorumlog.host.objects import ObjectStoreError, check_folder

OPTIONS: Mapping[str, tuple[str, ...]] = {
    "s3": (
        "endpoint",
        "region",
        "virtual_hosted_style_request",
        "unsigned_payload",
        "skip_signature",
        "request_payer",
        "server_side_encryption",
        "sse_kms_key_id",
        "ca_file",
    ),
    "gs": ("base_url", "service_account", "skip_signature", "ca_file"),
    "az": ("account_name", "endpoint", "use_emulator", "skip_signature", "ca_file"),
}
_SCHEME = re.compile(r"([A-Za-z][A-Za-z0-9+.-]+):/")  # one letter is a drive of Windows
_TEXT = re.compile(r'[^?{"\x00-\x1f]+')  # neither a signed URL nor the content of a key file
_VALUES = dict.fromkeys(("region", "account_name"), re.compile(r"[A-Za-z0-9._-]+"))


@dataclass(frozen=True, slots=True)
class ObjectUrl:
    scheme: str  # empty for a directory
    bucket: str
    path: str  # the prefix without `/` at its ends, or the directory
    options: Mapping[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.scheme}://{self.bucket}/{self.path}".rstrip("/") if self.scheme else self.path

    def overlaps(self, other: ObjectUrl) -> bool:
        """Return whether one store's prefix may contain the other's. Endpoints are ignored: a server can have many names."""
        locations = (str(url) if url.scheme else os.path.realpath(url.path) for url in (self, other))
        short, long = sorted((location.rstrip("/") + "/" for location in locations), key=len)
        return long.startswith(short)


def is_url(text: str) -> bool:
    return _SCHEME.match(text.lstrip()) is not None


def is_relative(text: str) -> bool:
    return not is_url(text) and not os.path.isabs(os.path.expanduser(text))


def parse_object_url(text: str) -> ObjectUrl:
    """Parse and validate the URL or directory path of an object store.

    Raises ObjectStoreError. Its text does not repeat the URL, which may contain a password by mistake.
    """
    if not text.strip():
        raise ObjectStoreError("the URL of the object store is empty")
    if not is_url(text):
        return ObjectUrl("", "", os.path.abspath(os.path.expanduser(text)))
    try:
        parts = urlsplit(text.strip())
        options = dict(parse_qsl(parts.query, keep_blank_values=True))
        has_user = "@" in parts.netloc + parts.path or any("@" in urlsplit(value).netloc for value in options.values())
    except ValueError:
        raise ObjectStoreError("the URL of the object store is not valid") from None
    if parts.scheme == "file":
        if parts.netloc not in ("", "localhost") or options:
            raise ObjectStoreError("write a directory as /path or file:///path")
        return ObjectUrl("", "", os.path.abspath(_without_slash_before_drive(unquote(parts.path))))
    if parts.scheme not in OPTIONS:
        advice = "; write a server as s3://BUCKET/PREFIX?endpoint=https://HOST" if parts.scheme in ("http", "https") else ""
        raise ObjectStoreError(f"an object store is s3://, gs://, az:// or a directory, not {parts.scheme}://{advice}")
    if has_user:
        raise ObjectStoreError("the URL of an object store cannot contain credentials: set them in the environment")
    if not re.fullmatch(r"[A-Za-z0-9._-]+", parts.netloc) or parts.fragment:
        raise ObjectStoreError(f"write the object store as {parts.scheme}://BUCKET/PREFIX; the option endpoint names a server")
    if set(options) - set(OPTIONS[parts.scheme]):
        raise ObjectStoreError(
            f"the options of {parts.scheme}:// are {', '.join(OPTIONS[parts.scheme])}; set credentials in the environment"
        )
    for name, value in options.items():
        if not _VALUES.get(name, _TEXT).fullmatch(value):
            raise ObjectStoreError(f"the option {name} has no valid value; write options as ?NAME=VALUE&NAME=VALUE")
    try:
        prefix = check_folder(parts.path.strip("/")).removesuffix("/")
    except ObjectStoreError:
        raise ObjectStoreError("the prefix must consist of letters, digits and _.=+-, with / between its names") from None
    return ObjectUrl(parts.scheme, parts.netloc, prefix, options)


def _without_slash_before_drive(path: str) -> str:
    """Remove the slash before a Windows drive letter: file:///C:/backups is C:/backups."""
    return path[1:] if os.path.splitdrive(path[1:])[0].endswith(":") else path

"""The clients of obstore for one bucket: their endpoint, credentials and CA."""

import base64
import os
import re
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from datetime import timedelta
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from obstore import exceptions
from obstore.store import AzureStore, GCSStore, S3Store

from quorumlog.host.object_failures import StoreFault
from quorumlog.host.object_urls import ObjectUrl
from quorumlog.host.objects import ObjectStoreError

type Client = S3Store | GCSStore | AzureStore
RETRIES = 3  # within one call; callers retry for longer

_CLASSES: Mapping[str, Any] = {"s3": S3Store, "gs": GCSStore, "az": AzureStore}
_SECRET_VARIABLE = re.compile(r"(AWS|AZURE|GOOGLE)_.*(KEY|KEY_ID|SECRET|TOKEN|BASE64)")
_ONE_WORD_VARIABLES = {
    "s3": re.compile(r"AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN|(DEFAULT_)?REGION)"),
    "az": re.compile(r"AZURE_(STORAGE_)?(ACCOUNT_NAME|(ACCOUNT|ACCESS|SAS)_KEY|(SAS_)?TOKEN|CLIENT_(ID|SECRET)|TENANT_ID)"),
}
_ACCOUNT_VARIABLE = re.compile(r"(AWS_(?!(DEFAULT_)?REGION$|CA_BUNDLE$)|AZURE_|GOOGLE_).*|SERVICE_ACCOUNT")
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)
_ENVIRONMENT_LOCK = threading.Lock()


class Checksum(NamedTuple):
    """Two clients for one kind of checksum: one sends the right checksum with each put, the other a wrong one as a probe."""

    right: Client
    wrong: Client


class BucketClients:
    """The obstore clients of one bucket: for plain requests, for bulk deletes, and for each kind of checksum.

    A client has fixed headers, so each kind of request has its own. Creating one blocks for 5 ms, so all are created at the
    start. obstore can send checksums only to S3.
    """

    def __init__(self, url: ObjectUrl, credentials: Mapping[str, str], *, timeout_s: float) -> None:
        self._url = url
        self._timeout = timedelta(seconds=timeout_s)
        with _ENVIRONMENT_LOCK, _without_account_variables() if credentials else nullcontext():
            _check_environment(url.scheme)
            variables = {name: value for name, value in os.environ.items() if _ACCOUNT_VARIABLE.fullmatch(name)}
            secrets = [*credentials.values(), *(value for name, value in variables.items() if _SECRET_VARIABLE.fullmatch(name))]
            self.secrets = sorted(filter(None, secrets), key=len, reverse=True)
            self._config, self._options = _settings(url, credentials)
            self.identity = (url.scheme, url.bucket, self._config, variables)  # clients with equal identities are interchangeable
            self.plain = self.bulk = self._client()
            self.checksums: tuple[Checksum, ...] = ()  # the cheapest first
            if url.scheme == "s3":
                self.plain = self._client(disable_bulk_delete="true")
                # Signing the payload costs more CPU than all the rest of a put. The signature still covers the checksum.
                unsigned = self._config.get("unsigned_payload", os.environ.get("AWS_UNSIGNED_PAYLOAD", "true"))
                self.checksums = (self._checksum("crc64nvme", 8, unsigned_payload=unsigned), self._checksum("sha256", 32))

    def _checksum(self, name: str, size: int, **config: str) -> Checksum:
        algorithm_header = {"x-amz-sdk-checksum-algorithm": name.upper()}
        wrong_headers = {**algorithm_header, f"x-amz-checksum-{name}": base64.b64encode(b"?" * size).decode()}
        return Checksum(self._client(algorithm_header, checksum_algorithm=name, **config), self._client(wrong_headers, **config))

    def _client(self, headers: Mapping[str, str] | None = None, **config: str) -> Client:
        try:
            client: Client = _CLASSES[self._url.scheme](
                self._url.bucket,
                config={**self._config, **config},
                client_options={**self._options, "timeout": self._timeout, "default_headers": headers or {}},
                retry_config={"max_retries": RETRIES, "retry_timeout": self._timeout},
            )
        except (exceptions.BaseError, ValueError, OSError) as error:
            raise StoreFault(error).error("open", str(self._url), self.secrets) from None
        return client


@contextmanager
def _without_account_variables() -> Iterator[None]:
    """Remove the environment variables of cloud accounts during the block.

    obstore reads the environment when a client is created, and has no setting that removes a value, such as a session token.
    """
    hidden = {name: os.environ.pop(name) for name in list(os.environ) if _ACCOUNT_VARIABLE.fullmatch(name)}
    try:
        yield
    finally:
        os.environ.update(hidden)


def _settings(url: ObjectUrl, credentials: Mapping[str, str]) -> tuple[dict[str, str], dict[str, object]]:
    """Return obstore's configuration of the store, and its options for the HTTP connections."""
    config = {**url.options, **credentials}
    endpoint = _endpoint(url.scheme, config)
    if url.scheme == "s3" and endpoint:
        _check_bucket_in_endpoint(url.bucket, endpoint, config)
        _require_keys(str(url), endpoint, config)
        config["endpoint"] = config["aws_endpoint_url_s3"] = endpoint  # else AWS_ENDPOINT_URL_S3 would override the URL
    options: dict[str, object] = {"allow_http": True} if endpoint.startswith("http://") else {}
    if ca_file := config.pop("ca_file", os.environ.get("AWS_CA_BUNDLE") if url.scheme == "s3" else None):
        options["root_certificate"] = _certificates(ca_file)
    return config, options


def _certificates(ca_file: str) -> bytes:
    try:
        certificates = _CERTIFICATE.findall(Path(ca_file).read_bytes())
    except OSError as error:
        raise ObjectStoreError(f"cannot read the CA of the object store from {ca_file}: {error.strerror}") from None
    if not certificates:
        raise ObjectStoreError(f"cannot read the CA of the object store from {ca_file}: it has no certificate in PEM format")
    return b"\n".join(certificates)


def _check_environment(scheme: str) -> None:
    """Raise ObjectStoreError if a credential or region in the environment has outer spaces or unprintable characters.

    A secret that was written with `echo`, or read from a Windows file, ends with a line break.
    """
    pattern = _ONE_WORD_VARIABLES.get(scheme)
    for name, value in os.environ.items():
        if pattern and pattern.fullmatch(name) and (value != value.strip() or not value.isprintable()):
            raise ObjectStoreError(f"{name} has a line break, an invisible character or a space at one end: remove it")


def _endpoint(scheme: str, config: Mapping[str, str]) -> str:
    variables = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT") if scheme == "s3" else ()
    endpoint = next(filter(None, (config.get("endpoint"), config.get("base_url"), *map(os.environ.get, variables))), "")
    if endpoint and not re.fullmatch(r"https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:]+\])(:\d{1,5})?(/[\w./-]*)?", endpoint):
        raise ObjectStoreError("write the endpoint of the object store as https://HOST or http://HOST:PORT")
    return endpoint


def _is_on(config: Mapping[str, str], name: str) -> bool:
    return config.get(name, os.environ.get(f"AWS_{name.upper()}", "")).lower() in ("true", "1", "on", "yes", "y")


def _check_bucket_in_endpoint(bucket: str, endpoint: str, config: Mapping[str, str]) -> None:
    """Raise ObjectStoreError if the endpoint lacks the bucket's name in virtual-hosted style, or repeats it in path style.

    With these mistakes the server would take the prefix for the bucket, or the bucket for a part of the prefix.
    """
    parts = urlsplit(endpoint)
    if _is_on(config, "virtual_hosted_style_request"):
        if not f"{parts.hostname}.".startswith(f"{bucket.lower()}."):
            raise ObjectStoreError(f"with virtual_hosted_style_request, write the endpoint as {parts.scheme}://{bucket}.HOST")
    elif parts.path.strip("/") == bucket:
        raise ObjectStoreError(f"write the endpoint without /{bucket}: the URL names the bucket already")


def _require_keys(url: str, endpoint: str, config: Mapping[str, str]) -> None:
    """Raise ObjectStoreError if a server other than Amazon's needs credentials, and none are configured.

    Without keys, obstore would query Amazon's metadata service, whose credentials are of no use for another server.
    """
    names = ("access_key_id", "web_identity_token_file", "container_credentials_full_uri")
    has_keys = any(config.get(name) or os.environ.get(f"AWS_{name.upper()}") for name in names)
    is_amazon = (urlsplit(endpoint).hostname or "").endswith((".amazonaws.com", ".amazonaws.com.cn"))
    if not (has_keys or is_amazon or _is_on(config, "skip_signature")):
        raise ObjectStoreError(f"{url} needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")

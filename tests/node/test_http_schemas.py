"""Tests of the schema registry's HTTP interface: content types, authentication and authorization."""

import asyncio
import base64
import json
import ssl
import urllib.error
import urllib.request
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorumlog.host.loop import run
from quorumlog.metadata.access.entries import AccessImage, Acl
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.config import Address, ConfigError, load_config
from quorumlog.node.http.listener import HttpListener
from quorumlog.node.http.login import LoginRules
from quorumlog.node.http.schemas import BODY_BYTES_MAX, SchemaRoutes
from quorumlog.node.kafka.tls.certificates import Certificates
from quorumlog.node.tasks import Tasks
from quorumlog.registry.exchange import RegistryRequest, RegistryResponse, decide
from quorumlog.security.authorizer import AccessPolicy, Authorizer
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.security.sasl.exchange import AuthenticationFailed
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from tests.node.certificates import Authority
from tests.registry.registry import Registry

ENFORCED = AccessPolicy(is_enforced=True, super_users=frozenset({"User:admin"}))
OPEN, CLOSED = LoginRules(), LoginRules(allows_anonymous=False, takes_tokens=True)
STRING, LONG = {"schema": '"string"'}, {"schema": '"long"'}


def allowed(user: str, operation: Operation, topic: str) -> Acl:
    pattern = ResourceType.TOPIC, PatternType.LITERAL, topic
    return Acl(*pattern, principal=f"User:{user}", host="*", operation=operation, permission=Permission.ALLOW)


ACLS = [
    allowed("writer", Operation.WRITE, "orders"),
    allowed("reader", Operation.READ, "orders"),
    allowed("owner", Operation.ALTER_CONFIGS, "orders"),
    allowed("writer", Operation.READ, "shared"),
    allowed("everything", Operation.ALL, "*"),
    replace(allowed("everything", Operation.ALL, "hidden"), permission=Permission.DENY),
]


class Passwords:
    """A fake authenticator that accepts the password `secret` and the token `NAME.secret` for any user."""

    async def authenticate_password(self, client: Client, user: str, password: str) -> None:
        if password != "secret":
            raise AuthenticationFailed("no")
        client.principal = Principal(user)

    async def authenticate_token(self, client: Client, token: str) -> None:
        user, _, password = token.partition(".")
        await self.authenticate_password(client, user, password)

    def report(self, *_result: object) -> None:
        """Ignore the authentication result, because these tests have no audit log."""


class Browser:
    """An HTTP client together with the listener of an in-memory schema registry."""

    def __init__(self, policy: AccessPolicy, rules: LoginRules = OPEN, **of_listener: Any) -> None:
        registry = Registry()

        async def serve(request: RegistryRequest) -> RegistryResponse:
            answer, records = decide(registry.state, request)
            registry.replay(*records)
            return answer

        image = Image("", access=AccessImage(acls=PersistentMap(dict.fromkeys(ACLS, True))))
        self.changes: list[str] = []
        self.denied: list[Client] = []
        self.tls: ssl.SSLContext | None = None
        routes = SchemaRoutes(
            serve,
            Authorizer(lambda: image, policy, lambda client, *_: self.denied.append(client)),
            Passwords(),
            rules,
            incarnation=lambda: image.incarnation,
            on_change=lambda client, request, error: self.changes.append(f"{client.principal.name} {request} {error or 'ok'}"),
        ).routes
        tasks = Tasks(lambda error: None)
        self._listener = HttpListener(tasks, not_ready=lambda: None, render_metrics=self._nothing, routes=routes, **of_listener)

    async def _nothing(self) -> bytes:
        return b""

    async def __aenter__(self) -> Browser:
        await self._listener.start(Address("127.0.0.1", 0))
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._listener.close()

    async def ask(self, method: str, path: str, body: object = None, login: str = "", **headers: str) -> tuple[int, str, Any]:
        """Send an HTTP request, and return the status, the content type and the decoded JSON body."""
        return await asyncio.to_thread(self._ask, method, path, body, login, headers)

    def _ask(self, method: str, path: str, body: object, login: str, headers: dict[str, str]) -> tuple[int, str, Any]:
        if login:
            headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
        data = None if body is None else json.dumps(body).encode()
        url = f"{'https' if self.tls else 'http'}://127.0.0.1:{self._listener.port}{path}"
        request = urllib.request.Request(url, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=30, context=self.tls) as response:
                return response.status, response.headers["content-type"], json.loads(response.read())
        except urllib.error.HTTPError as error:
            return error.code, error.headers["content-type"], json.loads(error.read())


def test_the_registry_speaks_http_as_its_clients_expect() -> None:
    async def main() -> None:
        async with Browser(AccessPolicy()) as browser:
            own = "application/vnd.schemaregistry.v1+json"
            path = "/subjects/a%2Fb/versions"
            assert await browser.ask("GET", "/subjects") == (200, own, [])
            assert await browser.ask("POST", path, STRING, Accept="application/json") == (200, "application/json", {"id": 1})
            assert await browser.ask("GET", "/subjects", Accept="text/html, */*") == (200, own, ["a/b"])
            assert (await browser.ask("GET", "/schemas/ids/1/schema"))[2] == "string"
            assert (await browser.ask("POST", path, LONG))[0] == 409
            missing = {"error_code": 40401, "message": "Subject 'none' not found."}
            assert await browser.ask("GET", "/subjects/none/versions") == (404, own, missing)
            assert (await browser.ask("GET", "/"))[2] == {}
            assert (await browser.ask("GET", "/nothing"))[2]["error_code"] == 404
            assert (await browser.ask("PATCH", "/subjects"))[2]["error_code"] == 405
            assert (await browser.ask("GET", "/subjects", Accept="text/html"))[2]["error_code"] == 406
            assert (await browser.ask("POST", path, STRING, **{"Content-Type": "text/html"}))[2]["error_code"] == 415
            for newer in ({"Confluent-Client-Version": "python/2.16"}, {"Accept": own}):
                answer = await browser.ask("GET", "/schemas/ids/1", None, "", **newer)
                assert answer[2].keys() == {"guid", "schemaType", "schema", "ts", "deleted"}, newer
            status, _, body = await browser.ask("POST", path, "x" * BODY_BYTES_MAX)
            assert (status, body["error_code"]) == (422, 42209)

    run(main())


def test_the_permissions_of_a_topic_are_those_of_its_subjects() -> None:
    """The ACLs of a topic apply to its subjects, and a schema that a client may not read appears not to exist."""

    async def main() -> None:
        async with Browser(ENFORCED) as browser:
            path = "/subjects/orders-value/versions"
            for login, status in (("", 401), ("writer:no", 401), ("reader:secret", 403), ("writer:secret", 200)):
                assert (await browser.ask("POST", path, STRING, login))[0] == status, login
            assert (await browser.ask("POST", "/subjects/secret-value/versions", LONG, "admin:secret"))[2] == {"id": 2}
            for login, subjects in (("reader:secret", ["orders-value"]), ("other:secret", [])):
                assert (await browser.ask("GET", "/subjects", None, login))[2] == subjects, login
                assert len((await browser.ask("GET", "/schemas", None, login))[2]) == len(subjects), login
                statuses = [(await browser.ask("GET", f"/schemas/ids/{number}", None, login))[0] for number in (1, 2)]
                assert statuses == [200 if subjects else 404, 404], login
            assert (await browser.ask("GET", "/schemas/types"))[2]
            assert (await browser.ask("PUT", "/config", {"compatibility": "NONE"}, "writer:secret"))[0] == 403
            assert (await browser.ask("PUT", "/config", {"compatibility": "NONE"}, "admin:secret"))[0] == 200
            alias = {"alias": "secret-value"}  # it would give the permissions of one topic for the schemas of another one
            assert (await browser.ask("PUT", "/config/orders-value", alias, "owner:secret"))[0] == 403
            assert (await browser.ask("DELETE", "/subjects/orders-value", None, "writer:secret"))[0] == 403
            assert (await browser.ask("DELETE", "/subjects/none", None, "admin:secret"))[0] == 404
            assert browser.changes == [
                "writer POST /subjects/orders-value/versions ok",
                "admin POST /subjects/secret-value/versions ok",
                'admin PUT /config {"compatibility": "NONE"} ok',
                "admin DELETE /subjects/none Subject 'none' not found.",
            ]

    run(main())


def test_a_password_is_refused_without_tls_if_tls_is_required() -> None:
    async def main() -> None:
        async with Browser(ENFORCED, LoginRules(needs_tls=True)) as browser:
            status, _, body = await browser.ask("GET", "/subjects", None, "admin:secret")
            assert status == 403 and "http_tls" in body["message"]

    run(main())


NODE = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1"}
SASL, ON_NETWORK = {"kafka_listen": "SASL_PLAINTEXT://127.0.0.1:1"}, {"http_listen": "192.0.2.1:2"}
ADMIN, WRITER = "admin:secret", "writer:secret"


@pytest.mark.parametrize(
    ("settings", "allows_anonymous"),
    [
        ({}, True),
        (SASL, False),
        (SASL | {"authorization": "none", "allow_anonymous_network_access": "true"}, False),
        (SASL | ON_NETWORK | {"allow_anonymous_registry_access": "true"}, True),
        ({"kafka_listen": "SASL_PLAINTEXT://192.0.2.1:1,127.0.0.1:3"}, True),
        ({"kafka_listen": "SASL_PLAINTEXT://192.0.2.1:1,127.0.0.1:3"} | ON_NETWORK, False),
        (
            {"kafka_listen": "SASL_PLAINTEXT://192.0.2.1:1,192.0.2.1:3", "allow_anonymous_network_access": "true"} | ON_NETWORK,
            True,
        ),
    ],
)
def test_the_registry_serves_anonymous_clients_only_if_a_kafka_listener_would(
    settings: dict[str, str], allows_anonymous: bool
) -> None:
    assert LoginRules.of(load_config(environment={}, overrides=NODE | settings)).allows_anonymous is allows_anonymous


def test_an_open_registry_on_the_network_needs_consent() -> None:
    with pytest.raises(ConfigError, match="allow_anonymous_registry_access"):
        load_config(environment={}, overrides=NODE | ON_NETWORK)


@pytest.mark.parametrize("policy", [AccessPolicy(), ENFORCED, replace(ENFORCED, allow_without_acl=True)])
def test_a_client_without_credentials_gets_401(policy: AccessPolicy) -> None:
    """If anonymous access is off, a request without credentials gets 401 regardless of the ACLs.

    The X-Forwarded-For header cannot change the client's address.
    """

    async def main() -> None:
        async with Browser(policy, CLOSED) as browser:
            path = "/subjects/new-value/versions"
            for method, asked in (("POST", path), ("GET", "/subjects"), ("GET", "/config"), ("GET", "/contexts")):
                assert (await browser.ask(method, asked, STRING, **{"X-Forwarded-For": "192.0.2.9"}))[0] == 401, asked
            assert [client.host for client in browser.denied] == ["127.0.0.1"] * 4
            for header, status in (("Bearer admin.wrong", 401), ("Other x", 401), ("Bearer admin.secret", 200)):
                assert (await browser.ask("POST", path, STRING, Authorization=header))[0] == status, header
        async with Browser(ENFORCED) as browser:
            assert (await browser.ask("GET", "/subjects"))[0] == 401

    run(main())


def test_one_port_takes_plain_http_and_certificates_of_clients(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    server, writer = authority.pair("server"), authority.pair("writer")
    settings = NODE | ON_NETWORK | {
        "kafka_listen": "SSL://127.0.0.1:1", "tls_client_auth": "required", "tls_ca_file": str(authority.file),
        "tls_certificate_file": str(server.certificate), "tls_key_file": str(server.key),
        "tls_principal_mapping_rules": "RULE:^CN=(.*)$/$1/",
    }  # fmt: skip
    config = load_config(environment={}, overrides=settings)

    async def main() -> None:
        async with Browser(ENFORCED, LoginRules.of(config), tls=Certificates(config).of_http, needs_tls=False) as browser:

            async def statuses() -> list[int]:
                asked = (("/healthz", ""), ("/subjects", ""), ("/subjects", ADMIN))
                return [(await browser.ask("GET", path, None, login))[0] for path, login in asked]

            assert await statuses() == [200, 401, 403]
            browser.tls = ssl.create_default_context(cafile=authority.file)
            assert await statuses() == [200, 401, 200]
            browser.tls.load_cert_chain(writer.certificate, writer.key)
            assert (await browser.ask("POST", "/subjects/orders-value/versions", STRING))[0] == 200
            assert (await browser.ask("POST", "/subjects/hidden-value/versions", STRING))[0] == 403

    run(main())


def record(name: str, kind: str = "long", subject: str = "") -> dict[str, Any]:
    """Build the request body for an Avro record schema whose field type, with `subject`, references that subject."""
    schema = {"schema": json.dumps({"type": "record", "name": name, "fields": [{"name": f"of_{name}", "type": kind}]})}
    return schema | ({"references": [{"name": kind, "subject": subject, "version": 1}]} if subject else {})


def test_a_reference_needs_the_permission_to_read_its_schema() -> None:
    """Using or resolving a schema reference requires permission to read the referenced schema.

    This includes indirect references, and references that another user has registered.
    """

    async def main() -> None:
        async with Browser(ENFORCED) as browser:
            for subject, body in (
                ("hidden-value", record("Hidden")),
                ("shared-value", record("Shared", "Hidden", "hidden-value")),
                ("shared-key", record("Plain")),
            ):
                assert (await browser.ask("POST", f"/subjects/{subject}/versions", body, ADMIN))[0] == 200
            own = "/subjects/orders-value/versions"
            for path in (own, f"/compatibility{own}", "/subjects/orders-value"):
                for body in (record("Own", "Hidden", "hidden-value"), record("Own", "Shared", "shared-value")):
                    assert (await browser.ask("POST", path, body, WRITER))[0] == 403, (path, body)
            shared = "/subjects/shared-value/versions/1"
            for path in (shared, f"{shared}/schema", "/schemas/ids/2", "/schemas/ids/2/schema/", "/schemas"):
                assert (await browser.ask("GET", path, None, WRITER))[0] == 200, path
                assert (await browser.ask("GET", f"{path}?format=resolved", None, WRITER))[0] == 403, path
            assert (await browser.ask("POST", own, record("Own", "Plain", "shared-key"), WRITER))[0] == 200
            assert "of_Plain" in (await browser.ask("GET", f"{own}/1?format=resolved", None, WRITER))[2]["schema"]

    run(main())


def test_hidden_subjects_stay_hidden_and_force_needs_more_than_write() -> None:
    async def main() -> None:
        async with Browser(ENFORCED) as browser:
            for subject in ("hidden-value", "orders-key", "orders-value"):
                await browser.ask("POST", f"/subjects/{subject}/versions", STRING, ADMIN)
            await browser.ask("PUT", "/config/hidden-key", {"alias": "orders-key"}, ADMIN)
            for path in (
                *("/schemas?aliases=true", "/schemas/ids/1/subjects", "/schemas/ids/1/versions"),
                *("/schemas/ids/1?includeSubjects=true", "/schemas/ids/1?subject=other"),
            ):
                status, _, body = await browser.ask("GET", path, None, WRITER, **{"Confluent-Client-Version": "1"})
                assert status == 200 and body and "hidden" not in json.dumps(body), (path, body)
            pages = [(await browser.ask("GET", f"/subjects?limit=1&offset={first}", None, WRITER))[2] for first in range(3)]
            assert pages == [["orders-key"], ["orders-value"], []]
            assert (await browser.ask("POST", "/subjects/:.::.:hidden-value/versions", LONG, "everything:secret"))[0] == 403
            forced = "/subjects/orders-value/versions?force=true"
            assert [(await browser.ask("POST", forced, LONG, login))[0] for login in (WRITER, ADMIN)] == [403, 200]
            assert browser.changes[-1] == f"admin POST {forced} ok"

    run(main())

"""An HTTP client for tests of the REST gateway, and a helper that starts a gateway."""

import contextlib
import json
import ssl
import uuid
from decimal import Decimal

import httpx2

from quorumlog.web.gateway.server import Gateway
from quorumlog.web.settings import ServerSettings
from tests.support.waiting import wait_until


def type_of(form):
    return f"application/vnd.kafka.{form}.v2+json"


class Rest:
    """A test client of the REST gateway that asserts success, and returns the response's JSON.

    With `fails`, a method expects that `error_code` instead, and returns the error's message.
    """

    def __init__(self, gateway, **options):
        self.gateway = gateway
        options.setdefault("verify", ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))  # loading the system's CAs takes 40 ms
        self.http = httpx2.Client(base_url=gateway.url, timeout=60, trust_env=False, **options)

    def send(self, method, path, body=None, *, fails=None, headers=None, **params):
        content = {"content": body} if isinstance(body, bytes | str) else {"json": body}
        response = self.http.request(method, path, params=params, headers=headers, **content)
        parsed = json.loads(response.content, parse_float=Decimal) if response.content else None
        if fails is None:
            assert response.is_success, response.text
            return parsed
        assert not response.is_success and parsed["error_code"] == fails, response.text
        return parsed["message"]

    def get(self, path, body=None, **more):
        return self.send("GET", path, body, **more)

    def post(self, path, body=None, **more):
        return self.send("POST", path, body, **more)

    def produce(self, topic, values, form="json", *, fails=None, **schemas):
        body = {"records": [{"value": value} for value in values], **schemas}
        return self.post(f"/topics/{topic}", body, headers={"Content-Type": type_of(form)}, fails=fails)

    def values(self, topic, form="json", **params):
        return [record["value"] for record in self.get(f"/topics/{topic}/partitions/0/records", format=form, **params)["records"]]

    def instance(self, group=None, form="json", **settings):
        body = {"format": form, "auto.offset.reset": "earliest"} | {
            name.replace("_", "."): value for name, value in settings.items()
        }
        return self.post(f"/consumers/{group or uuid.uuid4()}", body)["base_uri"]

    def poll(self, instance, count, **params):
        """Poll a consumer instance until at least `count` records have arrived, and return them."""
        records = []

        def has_read_enough():
            records.extend(self.get(f"{instance}/records", **params))
            return len(records) >= count

        wait_until(has_read_enough, lambda: f"{count} records, not {records}", pause_s=0)
        return records


@contextlib.contextmanager
def serving(servers, *, cors_origins=(), public_url=None, undecodable=None, **settings):
    gateway = Gateway(
        ServerSettings(servers, **settings), cors_origins=cors_origins, public_url=public_url, undecodable=undecodable
    )
    with gateway, (client := Rest(gateway)).http:
        yield client


def events(response):
    fields = {}
    for line in response.iter_lines():
        if line:
            fields.update([line.partition(": ")[::2]])
        else:
            yield fields
            fields = {}

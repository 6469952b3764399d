"""Keys and values with the schemas of the registry, as one caller may see them."""

import hashlib
from collections.abc import Callable
from typing import Any

import msgspec

from quorumlog.admin import Admin
from quorumlog.admin.schemas.payloads import CODECS, HEAD, Encoder, used_schemas
from quorumlog.admin.schemas.registry import Refusal, Registry, Unreachable
from quorumlog.registry.records import read_schema
from quorumlog.registry.schema import AVRO, JSON, PROTOBUF
from quorumlog.web.cluster import find_registry
from quorumlog.web.recent import Recent

from .avro_json import AvroJson
from .failures import Code, Rejected

TYPES = {"avro": AVRO, "jsonschema": JSON, "protobuf": PROTOBUF}  # by the name of the format
AGE_S = 30.0
ENTRIES_MAX = 256


class NoSchema(ValueError):
    """The bytes name no schema that the registry has."""


class Codec:
    """Between JSON and the bytes of a record, for one schema. Both methods raise ValueError."""

    def __init__(self, registry: Registry, schema_id: int) -> None:
        schema = read_schema(registry.get("schemas", "ids", schema_id))
        used = used_schemas(registry, "", schema)
        self.id, self.type = schema_id, schema.type
        try:
            self._codec: Any = (AvroJson if self.type == AVRO else CODECS[self.type])(schema.text, used)
        except Exception as error:  # the libraries raise various errors for a schema that they cannot read
            raise Rejected(Code.INVALID_SCHEMA, f"the schema {schema_id} cannot be read: {error!r}") from error

    def encode(self, text: bytes) -> bytes:
        if self.type != AVRO:
            return Encoder(f"id {self.id}", self.id, self._codec).encode(text)
        try:
            return HEAD.pack(0, self.id) + bytes(self._codec.encode(text))
        except (ValueError, ArithmeticError, RecursionError) as error:
            raise ValueError(f"does not fit the schema of id {self.id}: {error}") from error

    def decode(self, data: bytes) -> bytes:
        """`data` is what follows the id."""
        try:
            if self.type == PROTOBUF:
                return msgspec.json.encode(self._codec.decode(data, with_defaults=True))
            return data if self.type == JSON else msgspec.json.encode(self._codec.decode(data))
        except Exception as error:  # the libraries raise whatever damaged data leads to
            raise ValueError(f"it is no data of the schema {self.id}: {error!r}") from error


class Schemas:
    """Owned by a caller. Each method raises Rejected and AdminError."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._recent = Recent(ENTRIES_MAX)

    def registered(self, subject: str, kind: str, text: str) -> Codec:
        """A schema is looked up first: that needs no permission to write, and works in a registry that is read-only."""

        def register(registry: Registry) -> int:
            body = {"schema": text, "schemaType": kind}
            try:
                return int(registry.send("POST", "subjects", subject, body=body)["id"])
            except Refusal:
                return int(registry.send("POST", "subjects", subject, "versions", body=body)["id"])

        try:
            return self._codec(self._cached((subject, kind, hashlib.sha256(text.encode()).digest()), AGE_S, register))
        except Refusal as error:
            if error.status in (401, 403):
                raise
            code = Code.INVALID_SCHEMA if error.status == 422 else Code.REGISTRY
            raise Rejected(code, f"Error when registering schema in {subject}: {error}") from error

    def named(self, subject: str, schema_id: int) -> Codec:
        """The schema must be a version of the subject."""

        def check(registry: Registry) -> bool:
            if all(one["subject"] != subject for one in registry.get("schemas", "ids", schema_id, "versions")):
                raise Rejected(Code.INVALID_SCHEMA, f"the schema {schema_id} is no version of the subject {subject}")
            return True

        try:
            self._cached((subject, schema_id), AGE_S, check)
            return self._codec(schema_id)
        except Refusal as error:
            if error.is_unknown:
                raise Rejected(Code.INVALID_SCHEMA, f"the registry has no schema {schema_id}") from error
            raise

    def decoded(self, content: bytes) -> bytes:
        """As JSON. Raises ValueError, too."""
        if len(content) < HEAD.size or content[0] or not any(content[: HEAD.size]):
            raise NoSchema("it does not begin with the id of a schema")
        try:
            return self._codec(HEAD.unpack_from(content)[1]).decode(content[HEAD.size :])
        except Refusal as error:
            if error.is_unknown:
                raise NoSchema(str(error)) from error
            raise

    def _codec(self, schema_id: int) -> Codec:
        codec: Codec = self._cached(schema_id, AGE_S, lambda registry: Codec(registry, schema_id))
        return codec

    def _cached(self, key: Any, max_age_s: float, read: Callable[[Registry], Any]) -> Any:
        def registry() -> Registry:
            return self._recent("registry", AGE_S, lambda: find_registry(self._admin, "gateway"))

        try:
            return self._recent(key, max_age_s, lambda: read(registry()))
        except Unreachable:
            self._recent.clear()  # the next request looks for another node
            raise

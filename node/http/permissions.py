"""What a client may do with schemas, and what it may see of an answer.

Permissions are those of topics: the subjects `orders-value` and `orders-key` belong to the topic `orders`, any other subject to a
topic of its own name. They are checked on the node that receives the request: the leader of `_schemas` does not know the client.

Ids and contexts are shared by all. The users of a tenant see only those of the subjects that they may read, and choose no ids.
"""

import json
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Any
from urllib.parse import quote, urlencode

from quorumlog.registry.api import RegistryRoute, SubjectAccess
from quorumlog.registry.call import RegistryCall
from quorumlog.registry.errors import RegistryError, RegistryErrorCode, schema_not_found
from quorumlog.registry.exchange import RegistryRequest, RegistryResponse, rendered
from quorumlog.registry.formats import REFERENCES_MAX
from quorumlog.registry.records import read_schema
from quorumlog.registry.requests.reading import page
from quorumlog.registry.requests.settings import IMPORT
from quorumlog.registry.state import SubjectVersion
from quorumlog.registry.subjects import DEFAULT_CONTEXT, context_of, name_in_context, qualified_subject, resolve_relative
from quorumlog.security.authorizer import Authorizer
from quorumlog.security.client import Client
from quorumlog.wire.acls import CLUSTER_NAME, WILDCARD, Operation, ResourceType
from quorumlog.wire.values import Value

Serve = Callable[[RegistryRequest], Awaitable[RegistryResponse]]

SUFFIXES = ("-value", "-key")
OPERATIONS = {
    SubjectAccess.READ: Operation.DESCRIBE,
    SubjectAccess.REGISTER: Operation.WRITE,
    SubjectAccess.DELETE: Operation.DELETE,
    SubjectAccess.CONFIGURE: Operation.ALTER_CONFIGS,
}
LISTS = (  # of subjects, or of objects that name one
    *("/subjects", "/schemas", "/schemas/ids/{id}/subjects", "/schemas/ids/{id}/versions"),
    *("/associations/resources/{resource}", "/associations/resources/{namespace}/{name}"),
)
OF_IDS_AND_CONTEXTS = ("/contexts", "/schemas/guids/{guid}/ids", "/subjects/{subject}/versions/{version}/referencedby")


class RegistryPermissions(Value, frozen=True):
    """Enforces the ACLs on one request to the schema registry, and filters its answer.

    It is not used for super users, nor on a node without ACLs. Its checks raise RegistryError.
    """

    authorizer: Authorizer
    client: Client
    serve: Serve
    route: RegistryRoute
    call: RegistryCall  # without the body

    def check_path(self) -> None:
        """Check the client's permission for the subject in the URL, or for a global change, before the body is read."""
        if name_in_context(self._subject):
            self._check(OPERATIONS[self.route.access], self._subject)
            if self.route.access is SubjectAccess.REGISTER and self.call.flag("force"):  # it sets the compatibility level aside
                self._check(Operation.ALTER_CONFIGS, self._subject)
        elif self.route.writes and self.authorizer.refuses(
            self.client, Operation.ALTER_CONFIGS, ResourceType.CLUSTER, CLUSTER_NAME
        ):
            raise RegistryError(RegistryErrorCode.FORBIDDEN, "User is denied operation ALTER_CONFIGS on the cluster")

    async def check_body(self, request: RegistryRequest) -> None:
        """Check the permissions that the body and the query require: for aliases, referenced schemas and the mode IMPORT."""
        if (self.route.method, self.route.path) == ("PUT", "/config/{subject}"):
            alias = _object(request).get("alias")
            if isinstance(alias, str) and alias:  # the permissions of this name would apply to the other subject
                self._check(Operation.ALTER_CONFIGS, alias)
        elif (self.route.method, self.route.path) == ("PUT", "/mode/{subject}"):
            if self._is_confined and str(_object(request).get("mode")).upper() == IMPORT:
                raise RegistryError(
                    RegistryErrorCode.FORBIDDEN, f"The users of a tenant are denied the mode {IMPORT}: ids are shared by all"
                )
        elif self.route.method == "POST" and self._subject:
            await self._check_references(
                (resolve_relative(self._subject, subject), number) for subject, number in _references(request)
            )
        if self.call.text("format").strip() == "resolved":  # the answer would contain the schemas that are referred to
            await self._check_references(await self._referred_to_by(self._unresolved(request)))

    async def answer(self, request: RegistryRequest) -> RegistryResponse:
        """Serve the request, and remove from the answer the subjects that the client may not read, as if they did not exist."""
        if self._is_confined:
            request = _with_query(request, fetchMaxId="")
            if self.route.path in OF_IDS_AND_CONTEXTS:
                return await self._own_part(request)
        if self.route.method == "GET" and self.route.path in LISTS:
            answer = await self.serve(_with_query(request, offset="", limit=""))
            if answer.status != 200:
                return answer
            visible = [self._without_hidden(item) for item in json.loads(answer.body) if self._may_list(item)]
            if not visible and self._is_confined and "id" in self.call.path:  # an id of others is like an unknown one
                await self._check_id(request)
            return RegistryResponse(200, rendered(page(visible, self.call)))
        answer = await self.serve(request)
        readable = [subject for subject in answer.about if self._may_read(subject)]
        if len(readable) == len(answer.about):
            return answer
        if not readable:
            self.authorizer.on_denied(self.client, Operation.DESCRIBE, ResourceType.TOPIC, topic_of(answer.about[0]))
            raise self._not_found()
        is_text = self.route.path.endswith("/schema")
        return answer if is_text else RegistryResponse(200, rendered(self._without_hidden(json.loads(answer.body))))

    def check_any(self) -> None:
        """Raise RegistryError unless the client may read at least one subject."""
        if not self.authorizer.allows_any(self.client, Operation.DESCRIBE, ResourceType.TOPIC):
            self._check(Operation.DESCRIBE, WILDCARD)

    @property
    def _subject(self) -> str:
        return self.call.path.get("subject", "")

    def _check(self, operation: Operation, subject: str) -> None:
        if self.authorizer.refuses(self.client, operation, ResourceType.TOPIC, topic_of(subject)):
            message = f"User is denied operation {operation.name} on Subject: {name_in_context(subject)}"
            raise RegistryError(RegistryErrorCode.FORBIDDEN, message)

    def _not_found(self) -> RegistryError:
        """Return the registry's own error for an unknown schema, so that a hidden schema looks the same.

        The id 007 is written as 7.
        """
        return schema_not_found(int(self.call.path["id"]) if "id" in self.call.path else self.call.path.get("guid"))

    def _may_read(self, subject: str) -> bool:
        return self.authorizer.allows(self.client, Operation.DESCRIBE, ResourceType.TOPIC, topic_of(subject))

    def _may_list(self, item: str | dict[str, Any]) -> bool:
        return self._may_read(item if isinstance(item, str) else item["subject"])

    def _without_hidden(self, item: Any) -> Any:
        """Return an item of an answer without the subjects and aliases that the client may not read."""
        if not isinstance(item, dict):
            return item
        if "subject" in item and not self._may_read(item["subject"]):
            item = {name: value for name, value in item.items() if name not in ("subject", "version")}
        return item | {name: list(filter(self._may_read, item[name])) for name in ("subjects", "aliases") if name in item}

    # --- for the users of tenants

    @property
    def _is_confined(self) -> bool:
        """Whether the client belongs to a tenant."""
        return self.authorizer.tenant_of(self.client) is not None

    async def _check_id(self, request: RegistryRequest) -> None:
        """Raise the error for an unknown schema unless the requested id belongs to a subject that the client may read."""
        if not any(map(self._may_read, await self._listed(_with_query(request, deleted="true")))):
            raise self._not_found()

    async def _own_part(self, request: RegistryRequest) -> RegistryResponse:
        """Serve a list of contexts or schema ids, reduced to those of the subjects that the client may read."""
        answer = await self.serve(_with_query(request, offset="", limit=""))
        if answer.status != 200:
            return answer
        items = json.loads(answer.body)
        if self.route.path == "/contexts":
            subjects = await self._listed(RegistryRequest("GET", "/subjects", "deleted=true"))
            used = {DEFAULT_CONTEXT, *map(context_of, filter(self._may_read, subjects))}
            own = [context for context in items if context in used]
        elif "guid" in self.call.path:
            own = [item for item in items if await self._may_read_id(item["context"], item["id"])]
        else:
            own = [number for number in items if await self._may_read_id(context_of(self._subject), number)]
        return RegistryResponse(200, rendered(page(own, self.call)))

    async def _may_read_id(self, context: str, number: int) -> bool:
        query = urlencode({"deleted": "true", "subject": qualified_subject(context, "")})
        return any(map(self._may_read, await self._listed(RegistryRequest("GET", f"/schemas/ids/{number}/subjects", query))))

    async def _listed(self, question: RegistryRequest) -> list[str]:
        """Request a list from the registry, and return the names of all its subjects. Empty if the request is refused."""
        answer = await self._ask(_with_query(question, offset="", limit=""))
        return (
            [item if isinstance(item, str) else item["subject"] for item in json.loads(answer.body)]
            if answer.status == 200
            else []
        )

    async def _ask(self, question: RegistryRequest) -> RegistryResponse:
        """Send a request to the registry, and return its answer. Raises RegistryError for a server error (5xx)."""
        answer = await self.serve(question)
        if answer.status >= 500:
            body = json.loads(answer.body)
            raise RegistryError(RegistryErrorCode(body["error_code"]), body["message"])
        return answer

    # --- references

    async def _check_references(self, versions: Iterable[SubjectVersion]) -> None:
        """Check that the client may read these schema versions, and all that they refer to, directly or indirectly."""
        waiting = list(versions)
        seen = set[SubjectVersion]()
        while waiting:
            subject, number = version = waiting.pop()
            if version not in seen:
                seen.add(version)
                if len(seen) > REFERENCES_MAX:
                    raise RegistryError(
                        RegistryErrorCode.INVALID_SCHEMA, f"The request concerns more than {REFERENCES_MAX} references."
                    )
                self._check(Operation.DESCRIBE, subject)
                waiting += await self._referred_to_by(_version_request(subject, number))

    def _unresolved(self, request: RegistryRequest) -> RegistryRequest:
        """Build a request whose answer lists the references of the schemas that the answer to `request` can contain."""
        if request.method != "GET":  # a new version can be made of an earlier one
            return _version_request(self._subject, self.call.path.get("version", "latest"))
        path = request.path.rstrip("/").removesuffix("/schema") if self.route.path.endswith("/schema") else request.path
        return _with_query(replace(request, path=path), format="", offset="", limit="")

    async def _referred_to_by(self, question: RegistryRequest) -> list[SubjectVersion]:
        """Return the subject versions to which the schemas in the answer to a request refer. Hidden schemas are skipped."""
        answer = await self._ask(_with_query(question, referenceFormat="qualified"))
        if answer.status != 200 or (answer.about and not any(map(self._may_read, answer.about))):
            return []
        body = json.loads(answer.body)
        listed = (item for item in body if isinstance(item, dict) and "schema" in item and self._may_list(item))
        schemas = [body] if isinstance(body, dict) else listed if isinstance(body, list) else []
        return [(reference["subject"], reference["version"]) for schema in schemas for reference in schema.get("references", ())]


def topic_of(subject: str) -> str:
    """The topic whose permissions apply to the subject."""
    name = name_in_context(subject)
    return next((name.removesuffix(suffix) for suffix in SUFFIXES if name.endswith(suffix)), name) or name


def _object(request: RegistryRequest) -> dict[str, Any]:
    """Parse the request's body as a JSON object. Return an empty one if it is invalid: the registry then refuses the request."""
    try:
        return request.call.object()
    except RegistryError:
        return {}


def _references(request: RegistryRequest) -> list[SubjectVersion]:
    try:
        return [(reference.subject, reference.version) for reference in read_schema(_object(request)).references]
    except ValueError, KeyError, TypeError, AttributeError:
        return []  # the registry reads the body with the same function, and refuses it


def _version_request(subject: str, version: int | str) -> RegistryRequest:
    return RegistryRequest("GET", f"/subjects/{quote(subject, safe='')}/versions/{quote(str(version), safe='')}", "deleted=true")


def _with_query(request: RegistryRequest, **values: str) -> RegistryRequest:
    """Return the request with these query parameters appended.

    They override earlier values, and an empty one means the default.
    """
    return replace(request, query=f"{request.query}&{urlencode(values)}")

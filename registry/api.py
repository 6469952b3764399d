"""The paths of the registry's HTTP API, in one table, with the permission that each needs.

A path can begin with a context (`/contexts/.staging/subjects`), and with the prefix that clients of Apicurio use.
"""

import re
from collections.abc import Callable
from dataclasses import replace
from enum import Enum
from urllib.parse import unquote

from quorumlog.wire.values import Value

from .call import Call, Decision
from .errors import Code, RegistryError
from .requests import associations, deleting, reading, registering, retagging, settings
from .requests.reading import ANY_CONTEXT
from .state import State

PREFIXES = re.compile(r"/apis/ccompat/v[678]|/integrations/confluent/[^/]+")  # of Apicurio and of the Buf Schema Registry


class Access(Enum):
    """The permission that a client needs on the subject of a request; on all subjects if the path names none."""

    READ = "read"
    REGISTER = "register"
    DELETE = "delete"
    CONFIGURE = "configure"


class Route(Value, frozen=True):
    """One method and path of the HTTP API, with the function that decides the request and the permission that it needs."""

    method: str
    path: str
    decide: Callable[[State, Call], Decision]
    access: Access = Access.READ

    @property
    def writes(self) -> bool:
        return self.access is not Access.READ


ROUTES = (
    Route("GET", "/v1/metadata/id", reading.get_cluster),
    Route("GET", "/v1/metadata/version", reading.get_release),
    Route("GET", "/master_available", reading.get_availability),
    Route("GET", "/contexts", reading.get_contexts),
    Route("DELETE", "/contexts/{context}", deleting.delete_context, Access.DELETE),
    Route("GET", "/schemas", reading.get_schemas),
    Route("GET", "/schemas/types", reading.get_types),
    Route("GET", "/schemas/ids/{id}", reading.get_by_id),
    Route("GET", "/schemas/ids/{id}/schema", reading.get_text_by_id),
    Route("GET", "/schemas/ids/{id}/subjects", reading.get_subjects_of_id),
    Route("GET", "/schemas/ids/{id}/versions", reading.get_versions_of_id),
    Route("GET", "/schemas/guids/{guid}", reading.get_by_guid),
    Route("GET", "/schemas/guids/{guid}/ids", reading.get_ids_of_guid),
    Route("GET", "/subjects", reading.get_subjects),
    Route("POST", "/subjects/{subject}", registering.find_schema),
    Route("DELETE", "/subjects/{subject}", deleting.delete_subject, Access.DELETE),
    Route("GET", "/subjects/{subject}/metadata", reading.get_with_metadata),
    Route("GET", "/subjects/{subject}/versions", reading.get_versions),
    Route("POST", "/subjects/{subject}/versions", registering.register, Access.REGISTER),
    Route("GET", "/subjects/{subject}/versions/{version}", reading.get_version),
    Route("DELETE", "/subjects/{subject}/versions/{version}", deleting.delete_version, Access.DELETE),
    Route("GET", "/subjects/{subject}/versions/{version}/schema", reading.get_version_text),
    Route("POST", "/subjects/{subject}/versions/{version}/tags", retagging.change_tags, Access.REGISTER),
    Route("GET", "/subjects/{subject}/versions/{version}/referencedby", reading.get_referring),
    Route("POST", "/compatibility/subjects/{subject}/versions", registering.check_versions),
    Route("POST", "/compatibility/subjects/{subject}/versions/{version}", registering.check_version),
    Route("GET", "/associations/subjects/{subject}", associations.get_by_subject),
    Route("GET", "/associations/resources/{resource}", associations.get_by_resource),
    Route("GET", "/associations/resources/{namespace}/{name}", associations.get_by_name),
    Route("POST", "/associations", associations.create, Access.CONFIGURE),
    Route("PUT", "/associations/resources/{resource}", associations.update, Access.CONFIGURE),
    Route("DELETE", "/associations/resources/{resource}", associations.delete, Access.CONFIGURE),
    Route("POST", "/associations:batchGet", associations.batch_get, Access.CONFIGURE),
    Route("POST", "/associations:batchMutate", associations.batch_change, Access.CONFIGURE),
    *(
        route
        for path in ("", "/{subject}")
        for route in (
            Route("GET", f"/config{path}", settings.get_config),
            Route("PUT", f"/config{path}", settings.put_config, Access.CONFIGURE),
            Route("DELETE", f"/config{path}", settings.delete_config, Access.CONFIGURE),
            Route("GET", f"/mode{path}", settings.get_mode),
            Route("PUT", f"/mode{path}", settings.put_mode, Access.CONFIGURE),
            Route("DELETE", f"/mode{path}", settings.delete_mode, Access.CONFIGURE),
        )
    ),
)
PATTERNS = [(re.compile(re.sub(r"\{(\w+)\}", r"(?P<\1>[^/]*)", route.path)), route) for route in ROUTES]


def find_route(method: str, raw_path: str, call: Call) -> tuple[Route, Call]:
    """Return the route for a request, and the call with the path's parameters filled in.

    `raw_path` is still percent-encoded, because the name of a subject can contain a slash. Raises RegistryError.
    """
    prefix = PREFIXES.match(raw_path)
    path = raw_path[prefix.end() if prefix else 0 :].rstrip("/")
    context = ""
    if path.startswith("/contexts/") and path.count("/") > 2:
        _, _, context, *rest = path.split("/")
        context = unquote(context)
        path = "/" + "/".join(rest)
    is_known = False
    for pattern, route in PATTERNS:
        if match := pattern.fullmatch(path):
            is_known = True
            if route.method == method:
                values = {name: unquote(value) for name, value in match.groupdict().items()}
                return route, _within(replace(call, path=values), context)
    if is_known:
        raise RegistryError(Code.NOT_ALLOWED, "HTTP 405 Method Not Allowed")
    raise RegistryError(Code.NOT_FOUND, "HTTP 404 Not Found")


def _within(call: Call, context: str) -> Call:
    """Return the call with its subjects qualified by the context. A subject that names its own context is unchanged."""
    context = context.strip(":")
    if not context:
        return call
    context = context if context.startswith(".") else f".{context}"
    if ":" in context:
        raise RegistryError(Code.BAD_REQUEST, f"Context name '{context}' cannot contain a colon")

    def named(subject: str) -> str:
        return subject if subject.startswith((":.", ANY_CONTEXT)) else f":{context}:{subject}"

    path = dict(call.path) | {"subject": named(call.path.get("subject", ""))}
    return replace(
        call, path=path, query=dict(call.query) | {name: [named(call.text(name))] for name in ("subject", "subjectPrefix")}
    )

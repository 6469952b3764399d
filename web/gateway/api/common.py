"""What the routes share: media types, bodies, and their description in OpenAPI."""

import codecs
import re
from collections.abc import Callable, Collection, Sequence
from typing import Annotated, Any

import msgspec
from anyio import to_thread
from fastapi import Depends, Query, Request, Response

from quorumlog.web.gateway.callers import TOPIC_NAME, Caller, GatewayCall, require_partition
from quorumlog.web.gateway.failures import Failure, GatewayError, GatewayErrorCode
from quorumlog.web.gateway.formats import Format, Undecodable, masked
from quorumlog.web.gateway.producing import ProduceTarget

V2, JSON = "application/vnd.kafka.v2+json", "application/json"
GENERAL = (V2, JSON, "application/vnd.kafka+json", "application/vnd.kafka.v1+json")
KAFKA_TYPE = re.compile(r"application/vnd\.kafka(?:\.(binary|json|avro|jsonschema|protobuf))?(?:\.v[12])?\+json")
SMALL_BODY_BYTES = 256 << 10
REFERENCE = "#/components/schemas/{name}"

TopicName = Annotated[str, msgspec.Meta(pattern=f"^{TOPIC_NAME}$")]
Number = Annotated[int, msgspec.Meta(ge=0, le=2**31 - 1)]
Offset = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 2)]

components: dict[str, Any] = {}  # the schemas for OpenAPI, collected by `content_of`


class Strict(msgspec.Struct, forbid_unknown_fields=True):
    """The base of request bodies that refuse unknown fields."""


async def _if_undecodable(
    request: Request,
    undecodable: Annotated[
        Undecodable | None, Query(description="With binary, a record of another format has base64, and `error`")
    ] = None,
) -> Undecodable | None:
    """Return how to treat undecodable records: as the query parameter says, or else by the gateway's default."""
    of_gateway: Undecodable | None = request.app.state.undecodable
    return undecodable or of_gateway


IfUndecodable = Annotated[Undecodable | None, Depends(_if_undecodable)]


def call_of(request: Request) -> GatewayCall:
    call: GatewayCall = request.state.call
    return call


def caller_of(request: Request) -> Caller:
    return call_of(request).caller


async def target_of(caller: Caller, topic: str, partitions: Collection[int]) -> ProduceTarget:
    """Return a topic's metadata and settings for producing. Raises GatewayError if it lacks one of the partitions."""
    target = caller.producers.known(topic)
    if target is None:
        target = await to_thread.run_sync(caller.producers.target, topic, caller.topic)
    if max(partitions, default=0) >= len(target.topic.partitions):  # it may have grown
        target = await to_thread.run_sync(caller.producers.target, topic, caller.topic, 0)
    for partition in partitions:
        require_partition(target.topic, partition)
    return target


async def run_in_thread_if_large[Body](request: Request, work: Callable[[], Body]) -> Body:
    """Run `work` in a thread if the request's body is large, else directly, and return its result.

    Work on a large body would block the event loop. For a small one, a thread costs more than the work.
    """
    return work() if len(request.state.body) <= SMALL_BODY_BYTES else await to_thread.run_sync(work)


def media_type_of(request: Request) -> str:
    return request.headers.get("content-type", "").partition(";")[0].strip().lower()


def type_of(form: str) -> str:
    """Return REST Proxy's media type for records of this format."""
    return f"application/vnd.kafka.{form}.v2+json"


def format_of(request: Request) -> Format:
    """Return the record format that the request's Content-Type names. The general media types mean binary."""
    media_type = media_type_of(request)
    if media_type in ("", JSON, "application/octet-stream"):
        return "binary"
    if (match := KAFKA_TYPE.fullmatch(media_type)) is None:
        raise GatewayError(415, f"Content-Type is {media_type!r}; expected {V2}, or for records a type like {type_of('json')}")
    form: Any = match[1] or "binary"
    return form  # type: ignore[no-any-return]  # the pattern has the names of the formats


def body_of[Body](request: Request, kind: type[Body], code: int = 422, *, usage: str = "") -> Body:
    """Decode the request's JSON body as `kind`. Raises GatewayError with `code` if it does not fit that type.

    A missing body counts as an empty object. Numbers and booleans may be written as strings. Each `Raw` is still masked.

    `usage` is added to an error at the top level of the body.
    """
    if body := request.state.body:
        format_of(request)
    try:
        text = masked(body.removeprefix(codecs.BOM_UTF8) or b"{}")
    except ValueError as error:
        raise GatewayError(400, f"the body is not JSON in UTF-8: {error}") from None
    try:
        return msgspec.json.decode(b"{}" if text == b"null" else text, type=kind, strict=False)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:  # the version of msgspec decides which one a mask causes
        if isinstance(error, UnicodeDecodeError) or str(error).startswith("Invalid UTF-8"):
            raise GatewayError(code, "a string has an unpaired surrogate; only keys and values in JSON may have one") from None
        is_binary = re.search("`bytes|base64", str(error)) and "headers" not in str(error)
        advice = f"; for keys and values in JSON, send the Content-Type {type_of('json')}" if is_binary else ""
        if usage and " - at `$" not in str(error):
            advice = f"; {usage}"
        raise GatewayError(code, f"{error}{advice}") from None


def accepted(request: Request, offered: Sequence[str] = GENERAL) -> str | None:
    """Return the offered media type that the Accept header prefers, or None. The most specific range gives a type its weight."""
    weights = {}
    for item in (",".join(request.headers.getlist("accept")).strip() or "*/*").lower().split(","):
        weight = re.search(r";\s*q=(\d(?:\.\d*)?)", item)
        weights[item.partition(";")[0].strip()] = float(weight[1]) if weight else 1.0

    def weight_of(media_type: str) -> float:
        return next(
            (
                weights[name]
                for name in (media_type, "application/*", f"*/{media_type.partition('/')[2]}", "*/*")
                if name in weights
            ),
            0,
        )

    best = max(offered, key=weight_of)
    return best if weight_of(best) else None


async def negotiate(request: Request) -> None:
    """Choose the media type of the response before the route runs. Raises GatewayError (406) if Accept allows none.

    A client may accept only the type of its records, even for a response without records.
    """
    named = [match[0] for match in KAFKA_TYPE.finditer(request.headers.get("accept", ""))]
    request.state.media_type = accepted(request, [*GENERAL, *named])
    if request.state.media_type is None:
        raise GatewayError(406, f"Accept allows neither {V2} nor {JSON}")


def type_of_records(request: Request, form: Format) -> str:
    """Return the accepted media type for a response with records of this format. Raises GatewayError if there is none."""
    if (media_type := accepted(request, [type_of(form), f"application/vnd.kafka.{form}.v1+json", *GENERAL])) is None:
        raise GatewayError(GatewayErrorCode.OTHER_FORMAT, f"this instance has the format {form}: accept {type_of(form)}")
    return media_type


NEGOTIATED = [Depends(negotiate)]


def respond(request: Request, content: object, media_type: str | None = None) -> Response:
    return Response(msgspec.json.encode(content), media_type=media_type or request.state.media_type)


def content_of(kind: Any, media_types: Sequence[str] = (V2, JSON)) -> dict[str, Any]:
    """Return the OpenAPI `content` object for a msgspec type, and add its schemas to `components`."""
    (schema,), used = msgspec.json.schema_components([kind], ref_template=REFERENCE)
    components.update(used)
    return {media_type: {"schema": schema} for media_type in media_types}


def openapi_arguments(returns: Any = None, takes: Any = None, *, as_types: Sequence[str] = (V2, JSON)) -> dict[str, Any]:
    """Return the keyword arguments of a route's decorator that describe its response and request body in OpenAPI.

    FastAPI cannot describe the types of msgspec. `takes` can be a result of `content_of`.
    """
    failure = {"description": "An error", "content": content_of(Failure, [JSON])}
    success = {} if returns is None else {200: {"content": content_of(returns, as_types)}}
    body = {} if takes is None else {"requestBody": {"content": takes if isinstance(takes, dict) else content_of(takes)}}
    return {
        "status_code": 200 if success else 204,
        "response_class": Response,
        "response_model": None,
        "responses": {**success, "4XX": failure, "5XX": failure},
        "openapi_extra": body,
    }

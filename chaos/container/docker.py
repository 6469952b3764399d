"""The commands of `docker` that the compose target uses, as requests to the Engine API. The image has no Docker CLI.

The paths name no version of the API, because no version is accepted by both old and new engines. Callers limit the time.
"""

import contextlib
import http.client
import json
import socket
import struct
import sys
from collections.abc import Sequence
from typing import Any
from urllib.parse import quote

from . import SOCKET

FRAME_HEADER = struct.Struct(">BxxxI")  # of a command's output: the stream, and the size
STDOUT, STDERR = 1, 2
FAILED_STATUS = 125  # not 1, with which `docker inspect` reports that a container is gone


class DockerError(Exception):
    """The engine cannot be reached, or has refused a request."""


class NoSuchObject(DockerError):
    """The engine does not know a container or a network."""


def perform(words: Sequence[str]) -> bytes:
    """Perform the command `docker WORDS`, and return its output. Raises DockerError."""
    match words:
        case ["ps", "--all", "--quiet", "--filter", condition]:
            key, _, value = condition.partition("=")
            listing = _request("GET", f"/containers/json?all=true&filters={quote(json.dumps({key: [value]}))}")
            return "\n".join(container["Id"] for container in json.loads(listing)).encode()
        case ["inspect", *names]:
            descriptions = []
            for name in names:
                with contextlib.suppress(NoSuchObject):
                    descriptions.append(json.loads(_request("GET", f"/containers/{name}/json")))
            return json.dumps(descriptions).encode()
        case ["kill" | "stop" | "start" | "pause" | "unpause" as verb, name]:
            return _request("POST", f"/containers/{name}/{verb}")
        case ["network", "disconnect", network, name]:
            return _request("POST", f"/networks/{quote(network)}/disconnect", {"Container": name})
        case ["network", "connect", *options, network, name]:
            body = {"Container": name, "EndpointConfig": _endpoint(options)}
            return _request("POST", f"/networks/{quote(network)}/connect", body)
        case ["run", "--rm", "--user=0", "--cap-drop=ALL", "--cap-add=NET_ADMIN", network, image, *command]:
            host = {"CapDrop": ["ALL"], "CapAdd": ["NET_ADMIN"], "NetworkMode": network.removeprefix("--network=")}
            return _run({"Image": image, "Cmd": command, "User": "0", "HostConfig": host})
        case ["run", "--rm", "--network=none", user, volumes, image, *command]:
            host = {"NetworkMode": "none", "VolumesFrom": [volumes.removeprefix("--volumes-from=")]}
            return _run({"Image": image, "Cmd": command, "User": user.removeprefix("--user="), "HostConfig": host})
        case ["exec", name, *command]:
            return _execute(name, command)
    raise DockerError(f"the image does not have the command `docker {' '.join(words)}`")


def _endpoint(options: Sequence[str]) -> dict[str, Any]:
    """Convert the options of `docker network connect` to the settings of an endpoint."""
    pairs = [option.split("=", 1) for option in options]
    fields = {"--ip": "IPv4Address", "--ip6": "IPv6Address"}
    return {
        "Aliases": [value for option, value in pairs if option == "--alias"],
        "IPAMConfig": {fields[option]: value for option, value in pairs if option != "--alias"},
    }


def _execute(name: str, command: Sequence[str]) -> bytes:
    """Run a command in a container, and return its standard output."""
    created = _request("POST", f"/containers/{name}/exec", {"Cmd": command, "AttachStdout": True, "AttachStderr": True})
    path = f"/exec/{json.loads(created)['Id']}"
    frames = _request("POST", f"{path}/start", {"Detach": False, "Tty": False})
    return _output_of(command[0], frames, json.loads(_request("GET", f"{path}/json"))["ExitCode"])


def _run(settings: dict[str, Any]) -> bytes:
    """Run a command in a new container, remove that container, and return the standard output."""
    path = f"/containers/{json.loads(_request('POST', '/containers/create', settings))['Id']}"
    try:
        _request("POST", f"{path}/start")
        status = json.loads(_request("POST", f"{path}/wait"))["StatusCode"]
        return _output_of(settings["Cmd"][0], _request("GET", f"{path}/logs?stdout=true&stderr=true"), status)
    finally:
        _request("DELETE", f"{path}?force=true&v=true")


def _output_of(program: str, frames: bytes, status: int) -> bytes:
    """Return the standard output in a program's frames. Raises DockerError with its errors unless its status is 0."""
    streams = {STDOUT: b"", STDERR: b""}
    while frames:
        stream, size = FRAME_HEADER.unpack_from(frames)
        end = FRAME_HEADER.size + size
        streams[STDOUT if stream == STDOUT else STDERR] += frames[FRAME_HEADER.size : end]
        frames = frames[end:]
    if status:
        raise DockerError(streams[STDERR].decode(errors="replace") or f"{program} exited with status {status}")
    return streams[STDOUT]


def _request(method: str, path: str, body: object = None) -> bytes:
    try:
        with contextlib.closing(http.client.HTTPConnection("docker")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.connect(SOCKET)
            connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            content = response.read()
    except (OSError, http.client.HTTPException) as error:
        raise DockerError(f"cannot use Docker's socket at {SOCKET}: {error}") from error
    if response.status >= http.HTTPStatus.BAD_REQUEST:
        kind = NoSuchObject if response.status == http.HTTPStatus.NOT_FOUND else DockerError
        raise kind(f"Docker responded with {response.status}: {content.decode(errors='replace')}")
    return content


def main() -> None:
    try:
        sys.stdout.buffer.write(perform(sys.argv[1:]))
    except DockerError as error:
        sys.stderr.write(f"{error}\n")
        sys.exit(FAILED_STATUS)


if __name__ == "__main__":
    main()

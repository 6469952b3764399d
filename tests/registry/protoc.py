"""Helpers that run the real `protoc`, as a reference for the registry's own Protobuf compiler."""

import os
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from importlib.resources import files
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from grpc_tools import protoc

from quorumlog.registry.protobuf.names import json_name

INCLUDES = [str(files("grpc_tools") / "_proto")]
UNORDERED = ("field", "nested_type", "extension")  # the stored text has the oneofs and groups of a message after its fields


class Refused(Exception):
    """Raised when `protoc` rejects a file."""


def compiled(name: str, texts: Mapping[str, str]) -> list[FileDescriptorProto]:
    """Compile a file with `protoc`, and return the descriptors of its imports followed by its own."""
    with tempfile.TemporaryDirectory() as directory:
        for path, text in texts.items():
            Path(directory, path).parent.mkdir(parents=True, exist_ok=True)
            Path(directory, path).write_bytes(text.encode())
        output, errors = Path(directory, "output"), Path(directory, "errors")
        paths = [f"-I{path}" for path in (directory, *INCLUDES)]
        with _errors_to(errors):
            status = protoc.main(["protoc", *paths, "--include_imports", "--retain_options", f"-o{output}", name])
        if status:
            raise Refused(errors.read_text(errors="replace")[-2000:])
        return list(FileDescriptorSet.FromString(output.read_bytes()).file)


def descriptor_of(name: str, texts: Mapping[str, str]) -> FileDescriptorProto:
    return compiled(name, texts)[-1]


@contextmanager
def _errors_to(path: Path) -> Iterator[None]:
    sys.stderr.flush()
    before = os.dup(2)
    with path.open("wb") as file:
        os.dup2(file.fileno(), 2)
        try:
            yield
        finally:
            os.dup2(before, 2)
            os.close(before)


class Comparer:
    """A parser that normalizes file descriptors for comparison, using the custom options of the given files."""

    def __init__(self, defining: list[FileDescriptorProto]) -> None:
        self._pool = DescriptorPool()
        extending = [index for index, file in enumerate(defining) if b".google.protobuf." in file.SerializeToString()]
        for file in defining[: max(extending, default=-1) + 1]:
            self._pool.AddSerializedFile(_without_json_conflicts(file))
        try:
            self._kind = GetMessageClass(self._pool.FindMessageTypeByName(FileDescriptorProto.DESCRIPTOR.full_name))
        except KeyError:
            self._kind = FileDescriptorProto

    def normal(self, data: bytes) -> Message:
        """Parse a file descriptor, and drop the file name, field order, default JSON names and empty options."""
        file = self._kind.FromString(data)
        file.ClearField("name")
        _normalize(file)
        return file


def _without_json_conflicts(file: FileDescriptorProto) -> bytes:
    made = FileDescriptorProto.FromString(file.SerializeToString())
    left = list(made.message_type)
    for message in left:
        left += message.nested_type
        for field in message.field:
            field.json_name = field.name
    return made.SerializeToString()


def _normalize(part) -> None:
    if part.DESCRIPTOR.name == "FieldDescriptorProto" and part.json_name == json_name(part.name):
        part.ClearField("json_name")
    for field, value in part.ListFields():
        if field.name == "options":
            if not value.ListFields() and not value.SerializePartialToString():
                part.ClearField("options")
        elif field.message_type is not None:
            for inner in [value] if isinstance(value, Message) else value:
                _normalize(inner)
            if field.name in UNORDERED:
                value.sort(key=lambda one: one.name)

"""Linking of a file with those that it imports, which resolves its names.

tree -> describing.py -> Protobuf's own options -> a pool of Protobuf's library checks it -> custom options
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool

from quorumlog.wire.values import Value

from .builtin import builtin, is_builtin
from .describing import OLD_LIBRARY, build_descriptor
from .names import Symbols, VisibleNames, json_name, qualified_name, symbols_of
from .options import OmittedOptions, OptionTarget, set_custom, set_standard
from .reading import read
from .tree import Import, ProtobufError, ProtoFile

NAME = "the schema itself"
REASONS = {  # for words of Protobuf's library and of Python
    "Message size exceeded": "a message has too many fields: about 4,000 strings or 8,000 others are possible",
    "out of memory": "a message with the option map_entry must have a key and a value",
    "later than the maximum edition 2023": OLD_LIBRARY,
    "surrogates not allowed": "a JSON name or a reserved name is not UTF-8",
}
IMPORTS_MAX = 1_000  # files that are kept parsed


class LinkedFile(Value, frozen=True):
    """A Protobuf file whose imports and names are resolved.

    `descriptor` has all options that are not `omitted`. `file` is for reading data.
    """

    descriptor: FileDescriptorProto
    file: FileDescriptor
    omitted: OmittedOptions


@dataclass(frozen=True, slots=True, eq=False)
class _Imported:
    """An imported file: its serialized descriptor, and the names that it and its public imports define."""

    data: bytes
    exported: tuple[Symbols, ...]


def linked(file: ProtoFile, others: Mapping[str, str], *, with_features: bool = True) -> LinkedFile:
    """Resolve a file's imports and names, and validate it.

    `others` has the texts of its references by name. Raises ProtobufError.
    """
    linker = _Linker(others, with_features=with_features)
    try:
        names = _names(symbols_of(file), linker.add_all(file.imports))
        descriptor, placed, omitted = _described(file, NAME, names, with_features=with_features)
        linker.pool.AddSerializedFile(_for_pool(descriptor))
    except (TypeError, KeyError, ValueError) as error:
        reason = str(error).removeprefix("Couldn't build proto file into descriptor pool: ")[:500]
        raise ProtobufError(next((ours for words, ours in REASONS.items() if words in reason), reason)) from None
    for part in placed:
        set_custom(part, names, linker.pool, omitted)
    pooled = linker.pool.FindFileByName(NAME)
    _complete_types(descriptor, linker.pool)
    return LinkedFile(descriptor, pooled, omitted)


class _Linker:
    """The loader of imported files into one descriptor pool."""

    def __init__(self, others: Mapping[str, str], *, with_features: bool) -> None:
        self._others = others
        self._with_features = with_features
        self._added: dict[str, _Imported | None] = {}  # None while its imports are added
        self.pool = DescriptorPool()

    def add_all(self, imports: Iterable[Import]) -> tuple[_Imported, ...]:
        return tuple(map(self._add, (statement.name for statement in imports)))

    def _add(self, name: str) -> _Imported:
        """Add an imported file to the pool once, after its own imports. Raises ProtobufError for a cycle."""
        if name not in self._added:
            self._added[name] = None
            source = self._source(name)
            imported = _imported(name, source, self.add_all(_tree(name, source).imports), self._with_features)
            self.pool.AddSerializedFile(imported.data)
            self._added[name] = imported
        added = self._added[name]
        if added is None:
            raise ProtobufError(f'the file "{name}" imports itself')
        return added

    def _source(self, name: str) -> str | tuple[str, ...] | None:
        """Return the text of an imported file; None for a built-in file; or the names of the references that stand in for it.

        A reference may have another name than the import: what matters is that the types are there.
        """
        if name in self._others or is_builtin(name):
            return self._others.get(name)
        if not self._others:
            raise ProtobufError(f'the import "{name}" is not among the references of the schema')
        return tuple(reference for reference in self._others if self._added.get(reference, True) is not None)


@lru_cache(maxsize=IMPORTS_MAX)
def _tree(name: str, source: str | tuple[str, ...] | None) -> ProtoFile:
    """Return the tree of an imported file, from the result of `_Linker._source`."""
    if isinstance(source, tuple):
        return ProtoFile(imports=[Import(reference, "public") for reference in source])
    return builtin(name) if source is None else read(source)[0]


@lru_cache(maxsize=IMPORTS_MAX)
def _imported(name: str, source: str | tuple[str, ...] | None, imports: tuple[_Imported, ...], with_features: bool) -> _Imported:
    """Build the descriptor of an imported file, without its custom options, which mean nothing to the importer."""
    file = _tree(name, source)
    symbols = symbols_of(file)
    descriptor, _, _ = _described(file, name, _names(symbols, imports), with_features=with_features)
    public = [imported for statement, imported in zip(file.imports, imports, strict=True) if statement.kind == "public"]
    return _Imported(_for_pool(descriptor), (symbols, *_exported(public)))


def _exported(imports: Iterable[_Imported]) -> Iterable[Symbols]:
    return {id(symbols): symbols for imported in imports for symbols in imported.exported}.values()


def _names(own: Symbols, imports: Sequence[_Imported]) -> VisibleNames:
    return VisibleNames([*_exported(imports), own])


def _described(
    file: ProtoFile, name: str, names: VisibleNames, *, with_features: bool
) -> tuple[FileDescriptorProto, list[OptionTarget], OmittedOptions]:
    """Build a file's descriptor, and set Protobuf's standard options in it."""
    descriptor, placed = build_descriptor(file, name, names)
    omitted = OmittedOptions()
    for part in placed:
        set_standard(part, omitted, with_features=with_features)
    return descriptor, placed, omitted


def with_imports(file: ProtoFile, names: Iterable[str]) -> ProtoFile:
    """Return the file with an import added for each name that it does not import yet."""
    present = {statement.name for statement in file.imports}
    imports = [*file.imports, *(Import(name) for name in names if name not in present)]
    return replace(file, imports=sorted(imports, key=lambda statement: statement.kind == "option"))


def _for_pool(descriptor: FileDescriptorProto) -> bytes:
    """Serialize a descriptor without the conflicts of JSON names that `protoc` allows and Protobuf's library does not."""
    copy = FileDescriptorProto()
    copy.CopyFrom(descriptor)
    for message in _messages(copy.message_type):
        names = {field.json_name or json_name(field.name): field.name for field in message.field}
        is_repeated = len(names) < len(message.field)
        if (is_repeated and copy.syntax != "proto3") or any(
            names.get(field.name, field.name) != field.name for field in message.field
        ):
            for field in message.field:
                field.json_name = field.name
    return copy.SerializeToString()


def _messages(messages: Iterable[DescriptorProto]) -> Iterator[DescriptorProto]:
    for message in messages:
        yield message
        yield from _messages(message.nested_type)


def _complete_types(descriptor: FileDescriptorProto, pool: DescriptorPool) -> None:
    """Set the types of the fields whose type names only Protobuf's library could resolve."""
    pending = [(descriptor.package, message) for message in descriptor.message_type]
    while pending:
        scope, message = pending.pop()
        scope = qualified_name(scope, message.name)
        pending += [(scope, inner) for inner in message.nested_type]
        for field in (field for field in message.field if not field.HasField("type")):
            resolved: Any = pool.FindMessageTypeByName(scope).fields_by_number[field.number]
            field.type = field.TYPE_MESSAGE if resolved.enum_type is None else field.TYPE_ENUM
            field.type_name = f".{(resolved.enum_type or resolved.message_type).full_name}"

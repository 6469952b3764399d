"""Reads the schemas of a directory as of a git revision, by running git."""

import io
import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from quorumlog.admin.errors import AdminError, InvalidInput
from quorumlog.admin.schemas.directory import decoded, is_schema, is_searched

GIT_TIMEOUT_S = 60.0
FILE, LINK = b"100", b"120"  # their modes begin with it; modules have another one


def files_at(directory: Path, revision: str) -> dict[str, str]:
    """Read the schema files of a directory as of a git revision, and return their texts by relative path.

    The result is empty if the directory did not exist then. Raises AdminError if there is no such revision.
    """
    if revision.startswith("-"):
        raise InvalidInput(f"{revision!r} is not a git revision")
    if not _git(directory, "rev-parse", "--verify", "--quiet", f"{revision}^{{commit}}", is_question=True):
        raise AdminError(
            f"git does not know the revision {revision!r} in {directory}: is it fetched? A CI often fetches one commit only"
        )
    prefix = _git(directory, "rev-parse", "--show-prefix").removesuffix(b"\n")
    paths = dict(_schemas(directory, os.fsencode(revision) + b":" + prefix, [revision, "."], "", set()))
    contents = zip(paths, _contents(directory, list(paths.values())), strict=True)
    return {path: decoded(f"{revision}:{path}", data) for path, data in contents if data is not None}


def _schemas(directory: Path, start: bytes, tree: Sequence[str], folder: str, seen: set[bytes]) -> Iterator[tuple[str, bytes]]:
    """Yield the path and the git object name of each schema file in a tree, following links to outside folders.

    `start` is git's name for the directory, and `tree` has the arguments of `git ls-tree` that list the folder.
    """
    for entry in filter(None, _git(directory, "ls-tree", "-r", "-z", *tree).split(b"\0")):
        head, _, raw_path = entry.partition(b"\t")
        path = folder + os.fsdecode(raw_path)
        *folders, name = path.split("/")
        if not head.startswith((FILE, LINK)) or not all(map(is_searched, folders)):
            continue
        if is_schema(path):
            yield path, head.split()[2] if head.startswith(FILE) else start + os.fsencode(path)
        elif head.startswith(LINK) and is_searched(name) and _leaves(directory, path, head.split()[2]):
            object_info = _git(
                directory, "cat-file", "--batch-check", "--follow-symlinks", text=start + os.fsencode(path) + b"\n"
            ).split()
            if object_info[1] == b"tree" and object_info[0] not in seen:
                seen.add(object_info[0])
                yield from _schemas(directory, start, ["--full-tree", object_info[0].decode()], f"{path}/", seen)


def _leaves(directory: Path, link: str, name: bytes) -> bool:
    """Return whether a symbolic link leads neither into the directory nor to one of its ancestors."""
    text = os.fsdecode(_git(directory, "cat-file", "blob", name.decode()))
    root = directory.resolve()
    target = Path(os.path.normpath(root / link / ".." / text))
    return not (target.is_relative_to(root) or root.is_relative_to(target))


def _contents(directory: Path, names: Sequence[bytes]) -> Iterator[bytes | None]:
    """Yield the content of each git object, or None for a link that leads to no file of the repository.

    One `git cat-file` process reads them all. It prints a line that ends with the kind and the size before each object.
    """
    text = b"".join(name + b"\n" for name in names)
    output = io.BytesIO(_git(directory, "cat-file", "--batch", "--follow-symlinks", text=text))
    for _ in names:
        *_, kind, size = output.readline().split()
        data = output.read(int(size) + 1)[:-1] if size.isdigit() else None
        yield data if kind == b"blob" else None


def _git(directory: Path, *words: str, text: bytes = b"", is_question: bool = False) -> bytes:
    """Run git in a directory, and return its output. Raises AdminError.

    With `is_question`, a failure without an error message is not an error.
    """
    environment = dict(os.environ)
    if "GIT_WORK_TREE" not in environment:  # as in hooks: with GIT_DIR alone, git takes `directory` for the top of the repository
        environment.pop("GIT_DIR", None)
    try:
        result = subprocess.run(
            ["git", *words], cwd=directory, env=environment, input=text, capture_output=True, timeout=GIT_TIMEOUT_S, check=False
        )
    except FileNotFoundError:
        raise AdminError("git is not installed") from None
    except subprocess.TimeoutExpired:
        raise AdminError(f"git {words[0]} did not end within {GIT_TIMEOUT_S:g} s") from None
    if result.returncode and not (is_question and not result.stderr):
        raise AdminError(f"git {words[0]} in {directory}: {result.stderr.decode(errors='replace').strip()}")
    return result.stdout

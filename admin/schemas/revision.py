"""The schemas of a directory at another commit, read by git itself."""

import io
import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePosixPath

from quorumlog.admin.errors import AdminError, InvalidInput
from quorumlog.admin.schemas.directory import decoded, is_schema, is_searched

GIT_TIMEOUT_S = 60.0
FILE, LINK = b"100", b"120"  # their modes begin with it; modules have another one


def files_at(directory: Path, revision: str) -> dict[str, str]:
    """As `files_in`. Empty if the directory did not exist. Raises AdminError if there is no such revision."""
    if revision.startswith("-"):
        raise InvalidInput(f"{revision!r} is no revision of git")
    if not _git(directory, "rev-parse", "--verify", "--quiet", f"{revision}^{{commit}}", is_question=True):
        raise AdminError(
            f"git does not know the revision {revision!r} in {directory}: is it fetched? A CI often fetches one commit only"
        )
    paths = {}
    prefix = os.fsencode(revision) + b":" + _git(directory, "rev-parse", "--show-prefix").removesuffix(b"\n")
    for entry in _git(directory, "ls-tree", "-r", "-z", revision, ".").split(b"\0"):
        head, _, raw_path = entry.partition(b"\t")
        path = PurePosixPath(raw_path.decode(errors="surrogateescape"))
        if head.startswith((FILE, LINK)) and is_schema(path.name) and all(map(is_searched, path.parts[:-1])):
            paths[str(path)] = head.split()[2] if head.startswith(FILE) else prefix + raw_path
    contents = zip(paths, _contents(directory, list(paths.values())), strict=True)
    return {path: decoded(f"{revision}:{path}", data) for path, data in contents if data is not None}


def _contents(directory: Path, names: Sequence[bytes]) -> Iterator[bytes | None]:
    """Of objects, all from one process. None for a link that leads to no file of the repository.

    Before each comes a line that ends with its kind and its size.
    """
    text = b"".join(name + b"\n" for name in names)
    output = io.BytesIO(_git(directory, "cat-file", "--batch", "--follow-symlinks", text=text))
    for _ in names:
        *_, kind, size = output.readline().split()
        data = output.read(int(size) + 1)[:-1] if size.isdigit() else None
        yield data if kind == b"blob" else None


def _git(directory: Path, *words: str, text: bytes = b"", is_question: bool = False) -> bytes:
    """Its output; nothing for a question that it denies. Raises AdminError."""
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

"""Ways to damage the files of a node's key-value store."""

import shutil


def flip(pattern, share):
    def damage(store):
        path = max(store.glob(pattern), key=lambda path: path.stat().st_size)
        content = bytearray(path.read_bytes())
        content[int(len(content) * share)] ^= 1
        path.write_bytes(content)

    return damage


def flip_identity(store):
    (table,) = store.glob("*.sst")
    content = bytearray(table.read_bytes())
    content[content.index(b"cluster_id")] ^= 1
    table.write_bytes(content)


DAMAGES = {
    "table": flip_identity,
    "log": flip("*.log", 0.5),
    "manifest": flip("MANIFEST-*", 0.5),
    "no table": lambda store: next(store.glob("*.sst")).unlink(),
    "empty CURRENT": lambda store: (store / "CURRENT").write_bytes(b""),
    "no store": shutil.rmtree,
}

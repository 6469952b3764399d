"""Tests of encoding, paging and validating the manifest of a tiered partition."""

from dataclasses import replace
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.partitions.remote.layout import Stamp, newest_manifests, parse_key, partition_directory
from quorumlog.partitions.remote.manifest import Manifest, PageEntries, RemoteSegment, decode_head, with_pages_inlined
from quorumlog.partitions.remote.orphans import unlisted
from quorumlog.partitions.remote.sealed import CorruptObject

DIRECTORY = partition_directory(UUID(int=7), 3)


def appended(manifest: Manifest, records: int, stamp: Stamp) -> Manifest:
    base = manifest.end_offset
    return manifest.with_segment(RemoteSegment(base, base + records, *stamp, 10 * records, 999, 1, 5, 6), [(stamp[0], base)])


@given(st.lists(st.tuples(st.sampled_from(["add", "add", "page", "trim", "elect"]), st.integers(1, 20)), max_size=30))
def test_a_manifest_reads_back_as_the_list_of_its_segments(steps: list[tuple[str, int]]) -> None:
    manifest, twin, epochs, pages, epoch = Manifest("orders"), [], {}, {}, 0
    for sequence, (action, count) in enumerate(steps):
        stamp = Stamp(epoch, sequence)
        if action == "add":
            epochs |= dict.fromkeys(range(manifest.end_offset, manifest.end_offset + count), epoch)
            manifest = appended(manifest, count, stamp)
            twin.append(manifest.segments[-1])
        elif action == "page" and manifest.segments:
            manifest, page = manifest.with_page(stamp, count)
            pages[manifest.pages[-1].name] = page
        elif action == "trim":
            manifest = manifest.starting_at(manifest.start_offset + count)
            twin = [segment for segment in twin if segment.end_offset > manifest.start_offset]
        epoch += action == "elect"
        manifest = replace(manifest, stamp=stamp)
        head = decode_head(manifest.encode())
        assert replace(head, paged_size=manifest.paged_size) == manifest
        whole = with_pages_inlined(head, [pages[page.name] for page in head.pages])
        assert list(whole.segments) == twin
        assert whole.summary().size == sum(segment.size for segment in twin)
        for offset in range(manifest.start_offset, manifest.end_offset):
            page = manifest.page_of(offset)
            segment = next(PageEntries(page, pages[page.name]).after(offset)) if page else head.segments[head.position_of(offset)]
            assert segment.base_offset <= offset < segment.end_offset
            assert manifest.epoch_at(offset) == epochs[offset]


def test_each_changed_or_missing_byte_is_found() -> None:
    data = replace(appended(Manifest("orders"), 5, Stamp(1, 1)), stamp=Stamp(1, 2)).encode()
    for at in range(len(data)):
        for damaged in (data[:at], data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]):
            with pytest.raises(CorruptObject):
                decode_head(damaged)


def test_a_missing_page_is_found() -> None:
    manifest, _ = appended(Manifest("orders"), 5, Stamp(1, 1)).with_page(Stamp(1, 2), 1)
    with pytest.raises(CorruptObject, match="begins at offset 5, expected 0"):
        with_pages_inlined(decode_head(appended(manifest, 5, Stamp(1, 3)).encode()), [])


def test_the_format_is_stable() -> None:
    manifest = replace(appended(Manifest("t"), 5, Stamp(1, 1)), stamp=Stamp(1, 2), written_ms=3)
    assert manifest.encode().hex() == (
        "0000000100000000000000020000000000000000000000000000000500000000000000030001000000010000000000000001740000000100000000"
        "000000000000000000000000000000000000000500000001000000000000000100000032000003e700000001000000000000000500000000000000"
        "06514c4d31419ef3c0"
    )


def test_a_late_manifest_of_a_former_leader_is_not_the_newest() -> None:
    keys = [f"{DIRECTORY}manifests/{stamp}" for stamp in (Stamp(10, 2), Stamp(9, 5_000))]
    assert newest_manifests([*keys, "backups/manifests/x"]) == {(UUID(int=7), 3): Stamp(10, 2)}


def test_orphans_are_older_than_the_manifest_and_not_in_it() -> None:
    recorded = replace(appended(Manifest("orders"), 5, Stamp(1, 1)), stamp=Stamp(2, 7))
    orphans = [f"manifests/{Stamp(1, 9)}", f"segments/{5:020d}-{Stamp(1, 8)}"]
    newer = [f"segments/{5:020d}-{Stamp(2, 8)}", f"manifests/{Stamp(3, 0)}"]
    names = [recorded.segments[0].name]
    keys = [parse_key(DIRECTORY + name) for name in (*names, f"manifests/{recorded.stamp}", *newer, *reversed(orphans))]
    assert [parse_key(key).name for key in unlisted(keys, recorded, names)] == orphans


def test_after_all_has_expired_an_unclean_leader_may_continue_with_an_older_epoch() -> None:
    expired = appended(Manifest("orders"), 100, Stamp(5, 1)).starting_at(100)
    assert expired.with_segment(RemoteSegment(100, 150, 6, 1, 1, 1, 1, 1, 1), [(3, 100)]).summary().last_epoch == 3

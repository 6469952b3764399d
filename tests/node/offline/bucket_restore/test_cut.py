"""Tests of how a restore finds the greatest end offsets at which no transaction is partial (the cut)."""

from itertools import product
from uuid import UUID

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.offline.bucket_restore.cut import CommittedTransaction, TransactionRange, UploadCoverage, find_cut
from quorumlog.partitions.remote.commits import CommitNote, decode_note
from quorumlog.partitions.remote.upload_watermarks import UploadWatermarks, decode_watermarks
from quorumlog.wire.batches import read_header
from quorumlog.wire.records.markers import Marker, build_marker, read_marker

TOPIC, BUCKET = UUID(int=1), UUID(int=2)
A, B, C = PLACES = [(TOPIC, number) for number in range(3)]


def note_of(places, decision=1, image_index=0):
    return CommitNote(0, 0, image_index, 0, decision, frozenset(places))


def random_transactions(rng):
    """Generate five randomly interleaved committed transactions, and return them with each partition's end offset."""
    commits = [CommittedTransaction(number, note_of(rng.sample(PLACES, rng.randint(1, 3)))) for number in range(5)]
    steps = [
        [(one, place) for _ in "rm" for place in rng.sample(sorted(one.note.partitions), len(one.note.partitions))]
        for one in commits
    ]
    ends = dict.fromkeys(PLACES, 0)
    while steps := list(filter(None, steps)):
        commit, place = rng.choice(steps).pop(0)
        commit.parts[place] = commit.parts.get(place, TransactionRange(ends[place], ends[place] + 1, 0))._replace(
            marker=ends[place]
        )
        ends[place] += 1
    return commits, ends


@given(st.randoms(use_true_random=True))
def test_the_cut_is_the_greatest_without_a_partial_transaction(rng):
    whole, ends = random_transactions(rng)
    uploaded = {place: max(0, end - rng.choice((0, 0, 1, 3))) for place, end in ends.items()}
    commits = [
        CommittedTransaction(
            one.producer_id, one.note, {at: part for at, part in one.parts.items() if part.marker < uploaded[at]}
        )
        for one in whole
    ]
    cut = find_cut([one for one in commits if one.parts], UploadCoverage(UploadWatermarks(), PLACES, 0), {})
    ends = uploaded | cut.ends

    def is_valid(ends):
        shown = (one for one in commits if any(part.marker < ends[at] for at, part in one.parts.items()))
        return all(at in one.parts and one.parts[at].end <= ends[at] for one in shown for at in one.note.partitions)

    for one in whole:
        assert len({part.marker < ends[at] or (at, one.producer_id) in cut.committed for at, part in one.parts.items()}) == 1
    others = (dict(zip(PLACES, one, strict=True)) for one in product(*(range(ends[at], uploaded[at] + 1) for at in PLACES)))
    assert list(filter(is_valid, others)) == [ends]


def test_a_transaction_whose_records_precede_the_cut_stays_committed():
    torn = CommittedTransaction(1, note_of([A, C]), {A: TransactionRange(0, 1, 2)})
    whole = CommittedTransaction(2, note_of([A, B]), {A: TransactionRange(1, 2, 3), B: TransactionRange(0, 1, 1)})
    later = CommittedTransaction(3, note_of([A, B]), {A: TransactionRange(4, 5, 5), B: TransactionRange(2, 3, 3)})
    cut = find_cut([torn, whole, later], UploadCoverage(UploadWatermarks(), PLACES, 0), {})
    assert (cut.ends, cut.committed, cut.behind) == ({A: 2, B: 3}, {(A, 2)}, {C})


def test_a_partition_is_in_doubt_beyond_its_watermark_or_if_the_metadata_is_too_old_for_it():
    reach = UploadCoverage(
        decode_watermarks(UploadWatermarks((), {A: (5,)}).merged(UploadWatermarks((), {A: (2, 1), B: (3,)})).encode()), [A, B], 10
    )
    assert [reach.in_doubt(note_of(PLACES, decision)) for decision in (3, 5, 6)] == [[], [B], [B, A]]
    assert reach.in_doubt(note_of(PLACES, image_index=11)) == [C]
    assert reach.in_doubt(note_of([], 5)) == [B]


def test_a_new_partition_casts_no_doubt_on_old_transactions_with_too_many_partitions_to_name():
    reach = UploadCoverage(UploadWatermarks((), {A: (5,)}), [A, B], 10)
    assert [reach.in_doubt(note_of([], decision)) for decision in (5, 6)] == [[], [A, B]]


def test_a_note_of_any_size_fits_into_a_marker():
    for last in range(7_300, 7_600, 8):
        note = note_of([A, (TOPIC, last)])
        batch = build_marker(Marker(True, 0, note.encode(BUCKET)), producer_id=1, producer_epoch=0, wall_ms=1 << 41)
        data = read_marker(batch, read_header(batch)).note
        assert (decode_note(data, BUCKET), decode_note(data, TOPIC)) == (note if last < 7_432 else note_of([]), None)

"""Tests of the merge of a backup's schemas into a registry that has its own."""

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin.backup.schema_merge import merge, schema_with_id
from quorumlog.registry.records import SCHEMA, Key, encode_key, schema_value
from quorumlog.registry.schema import Reference, RegisteredVersion, Schema
from quorumlog.registry.state import RegistryState
from quorumlog.registry.subjects import context_of

CONTEXT = context_of("")
registrations = st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from("wxyz").map(Schema)), unique=True)


def registry_of(registered):
    state = RegistryState()
    for subject, schema in registered:
        schema_id = state.ids.get((CONTEXT, schema)) or state.next_id(CONTEXT)
        version = RegisteredVersion(subject, len(state.versions(subject)) + 1, schema_id, schema)
        state = state.replay(encode_key(Key(SCHEMA, subject, version.number)), schema_value(version))
    return state


def after(state, records):
    for record in records:
        state = state.replay(*record)
    return state


@given(registrations, registrations)
def test_the_backup_keeps_its_ids_and_the_registry_its_schemas(here, there):
    present, saved = registry_of(here), registry_of(there)
    planned = merge(present, saved)
    merged = after(present, planned.records)
    for subject in "abc":
        assert merged.versions(subject)[: len(saved.versions(subject))] == saved.versions(subject)
        assert all(schema_with_id(merged, CONTEXT, version.id) == version.schema for version in merged.versions(subject))
        for version in present.versions(subject):
            assert [other.schema for other in merged.versions(subject)].count(version.schema) == 1
            assert version in planned.displaced or schema_with_id(merged, CONTEXT, version.id) == version.schema
    assert merge(merged, saved).records == []


def test_a_reference_follows_a_version_that_gets_another_number():
    order = Schema("order", references=(Reference("Money", "money", 1),))
    present = registry_of([("money", Schema("new")), ("order", order)])
    saved = registry_of([("money", Schema("old")), ("money", Schema("new"))])
    (version,) = after(present, merge(present, saved).records).versions("order")
    assert version.schema.references == (Reference("Money", "money", 2),)

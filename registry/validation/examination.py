"""The search for the records of a batch that do not name a schema of their topic, or do not fit it."""

from collections.abc import Container, Iterable, Mapping

from quorumlog.partitions.checks.topic_rules import RECORD_ERRORS_MAX
from quorumlog.wire.batches import BatchHeader, Buffer
from quorumlog.wire.produce import RecordError
from quorumlog.wire.records.record import payload_of, walk_records, walk_with_headers

from ..errors import RegistryError
from ..parsed import Effort, TooMuchWork
from ..schema import PROTOBUF
from ..subjects import qualified_subject
from .facts import QUESTIONS_MAX, Fact, KnownSchemas, SchemaQuery
from .framing import BY_ID, FIRST, HEADERS, ID_END, NotFramed, read_indexes, read_reference
from .rules import PartRules, ValidationRules

PART_OF_HEADERS = b"_schema_id"
UNITS_WITH_HEADERS = 10

Parts = tuple[bytes | None, bytes | None, Mapping[str, bytes | None]]
"""Key, value and headers of a record. Headers that name no schema can be left out."""


class BatchValidation:
    """The schema validation of one batch.

    If `question` is not empty after `run`, pass the registry's answer to `learn`, and run again. Otherwise `errors` is complete.
    """

    def __init__(
        self,
        batch: Buffer,
        header: BatchHeader,
        rules: ValidationRules,
        known: KnownSchemas,
        *,
        part_bytes_max: int,
        decompressed_bytes_max: int,
        exempt: Container[int] = (),
    ) -> None:
        """Prepare the validation.

        `known` is the node's cache of facts, which can change meanwhile. A key or value longer than `part_bytes_max` is refused
        without being decoded.

        `exempt` has the indexes of the records that need no schema.
        """
        self._batch = batch
        self._header = header
        self._exempt = exempt
        self._bytes_max = decompressed_bytes_max
        self._part_bytes_max = part_bytes_max
        self._rules = rules
        self._known = known
        self._learned = KnownSchemas()  # fetched for this batch. Only this batch may rely on what they say does not exist
        self.question = SchemaQuery()
        self.errors: list[RecordError] = []
        self.index = 0  # of the present record

    def learn(self, facts: KnownSchemas) -> None:
        """Add the facts from the registry's answer to `question`, for the next run."""
        self._learned.schemas.update(facts.schemas)
        self._learned.subjects.update(facts.subjects)

    def run(self, effort: Effort, *, may_parse: bool) -> None:
        """Validate the records, and set `errors` and `question`.

        Raises BatchError for records that cannot be read. Raises TooMuchWork if the effort is used up, or if a schema must be
        parsed and `may_parse` is False.
        """
        self.question = SchemaQuery()
        self.errors = []
        key, value = (
            None if rules is None else _Part(rules, self, effort, may_parse) for rules in (self._rules.key, self._rules.value)
        )
        for index, (key_data, value_data, headers) in enumerate(self._records(effort)):
            self.index = index
            effort.spend(1)
            if index in self._exempt:
                continue
            reason = None
            if value is not None and value.is_checked and value_data is not None:
                reason = value.objection(value_data, headers)
            if reason is None and key is not None and key.is_checked and key_data is not None:
                reason = key.objection(key_data, headers)
            if reason is not None:
                self.errors.append(RecordError(self.index, reason))
            if len(self.errors) >= RECORD_ERRORS_MAX or len(self.question.schemas) >= QUESTIONS_MAX:
                break

    def _records(self, effort: Effort) -> Iterable[Parts]:
        """Return the key, value and headers of each record. Headers are parsed only if some of them may name a schema."""
        payload = payload_of(self._batch, self._header, self._bytes_max)
        if PART_OF_HEADERS in payload:
            effort.spend(UNITS_WITH_HEADERS * self._header.record_count)
            return (
                (record.key, record.value, {name.decode(errors="replace"): value for name, value, _ in headers})
                for record, headers in walk_with_headers(payload, self._header)
            )
        nothing: dict[str, bytes | None] = {}
        return ((record.key, record.value, nothing) for record in walk_records(payload, self._header))

    # --- for `_Part`. Facts that were cached before the batch arrived can be stale, so they never cause a record to be refused

    def fact(self, name: str) -> Fact | None:
        """Return the schema with this id or GUID; None if it is not registered. Raises KeyError if that is not known yet."""
        learned = self._learned.schemas
        return learned[name] if name in learned else self._known.schemas[name]

    def has_schemas(self, subject: str) -> bool:
        """Return whether the subject has schemas. If that is not known yet, add the subject to `question` and return False."""
        has_schemas = self._learned.subjects.get(subject, self._known.subjects.get(subject))
        if has_schemas is None:
            self.question.subjects[subject] = None
        return bool(has_schemas)

    def confirms(self, name: str, fact: Fact) -> bool:
        """Return whether the schema's subjects were fetched for this batch. If not, add the schema to `question`."""
        if name not in self._learned.schemas:
            self.question.schemas[name] = fact.guid
        return name in self._learned.schemas

    def confirms_schemas(self, subject: str) -> bool:
        """Return whether the subject was looked up for this batch. If not, add it to `question`."""
        if subject not in self._learned.subjects:
            self.question.subjects[subject] = None
        return subject in self._learned.subjects

    def check_size(self, data: bytes) -> str | None:
        """Return the reason for refusing a key or value that is too large to be decoded; otherwise None."""
        if len(data) <= self._part_bytes_max:
            return None
        return f"has {len(data)} bytes; at most {self._part_bytes_max} can be checked (max.message.bytes)"


class _Part:
    """The validator of the keys, or of the values, during one run."""

    def __init__(self, rules: PartRules, examination: BatchValidation, effort: Effort, may_parse: bool) -> None:
        self._rules = rules
        self._examination = examination
        self._effort = effort
        self._may_parse = may_parse
        self._accepted: dict[bytes, Fact] = {}  # by the first five bytes, if these alone show that the schema is allowed
        self._header = HEADERS[rules.part]
        self.is_checked = True  # until an optional subject turns out to have no schemas

    def objection(self, data: bytes, headers: Mapping[str, bytes | None]) -> str | None:
        """Return why a key or value is refused; None if it is valid, or if facts are still missing."""
        named_by = headers.get(self._header)
        fact = self._accepted.get(data[:ID_END]) if named_by is None else None
        if fact is not None:
            reason = self._mismatch(fact, data, ID_END, FIRST) if self._rules.decodes else None
        elif self._rules.is_optional and not self._examination.has_schemas(self._rules.subject):
            self.is_checked = False
            return None
        else:
            reason = self._look_up_and_check(data, named_by)
        if reason is None or (self._rules.is_optional and not self._examination.confirms_schemas(self._rules.subject)):
            return None
        return f"The {self._rules.part} {reason}."

    def _look_up_and_check(self, data: bytes, named_by: bytes | None) -> str | None:
        """Look up the schema that the data or the header `named_by` names, and return why the data are refused, or None."""
        frame = data if named_by is None else named_by
        try:
            reference, position = read_reference(frame)
            name = qualified_subject(self._rules.context, reference)
            try:
                fact = self._examination.fact(name)
            except KeyError:
                self._examination.question.schemas[name] = ""
                return None
            if fact is None:
                return f"has the schema {name}, which is not registered"
            indexes = FIRST
            if fact.type == PROTOBUF:
                indexes, position = read_indexes(frame, position)
        except NotFramed as error:
            return str(error)
        subjects = [self._rules.subject] if self._rules.subject else self._subjects_by_record(fact, indexes)
        if fact.subjects.isdisjoint(subjects):
            if not self._examination.confirms(name, fact):
                return None
            return f"has the schema {name}, which is not registered for the subject {' or '.join(subjects)}"
        is_for_all = fact.type != PROTOBUF or (self._rules.subject and not self._rules.decodes)  # whatever follows the id
        if is_for_all and named_by is None and data[0] == BY_ID:
            self._accepted[data[:ID_END]] = fact
        return self._mismatch(fact, data, position if named_by is None else 0, indexes) if self._rules.decodes else None

    def _subjects_by_record(self, fact: Fact, indexes: tuple[int, ...]) -> list[str]:
        """Return the subjects that the schema can belong to if subjects are named after the record type."""
        self._check_parsed(fact)
        try:
            return [self._rules.prefix + name for name in fact.parse().record_names(indexes)]
        except RegistryError:
            return []

    def _mismatch(self, fact: Fact, data: bytes, position: int, indexes: tuple[int, ...]) -> str | None:
        """Decode the data from `position`, and return why they do not fit the schema, or None."""
        if self._examination.question:
            return None  # the batch is examined again
        reason = self._examination.check_size(data)
        if reason is not None:
            return reason
        self._check_parsed(fact)
        try:
            reason = fact.parse().mismatch(data[position:], indexes, self._effort)
        except RegistryError as error:
            reason = str(error)
        return None if reason is None else f"does not fit its schema: {reason}"

    def _check_parsed(self, fact: Fact) -> None:
        """Raise TooMuchWork if the schema still has to be parsed and this run may not do that: parsing can take seconds."""
        if fact.parsed is None and not self._may_parse:
            raise TooMuchWork

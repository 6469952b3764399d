"""Planted bugs in the schema registry."""

from .mutant import Mutant, edit

SCHEMAS: tuple[Mutant, ...] = (
    Mutant(
        name="answers-with-an-uncommitted-id",
        breaks="An id is answered when its record is committed.",
        needs="A leader that falls between the append and the commit, and a client that has the answer already.",
        edits=(
            edit(
                "quorumlog.node.features.schemas.registry:SchemaRegistry._decide",
                ("outcome = await logged", 'outcome = {"answer": answer}'),
            ),
        ),
        seeds=40,
        judge="schemas",
    ),
    Mutant(
        name="remembers-that-a-schema-is-missing",
        breaks="It is not remembered that a schema does not exist: it may be registered at any time.",
        needs="A record with an id that is given only later.",
        edits=(edit("quorumlog.node.features.schemas.validation:SchemaChecks._remember", ("del schemas[name]", "pass")),),
        seeds=10,
        judge="schemas",
    ),
    Mutant(
        name="refuses-by-remembered-subjects",
        breaks="A record is refused only because of what the registry says after the record has arrived.",
        needs="A schema of another topic that is used, and then registered for this one, too.",
        edits=(
            edit(
                "quorumlog.registry.validation.examination:BatchValidation.confirms",
                ("if name not in self._learned.schemas:", "if False:"),
                ("return name in self._learned.schemas", "return True"),
            ),
        ),
        seeds=10,
        judge="schemas",
    ),
)

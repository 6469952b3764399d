"""The errors of this folder. They are not compiled, so that other modules can derive classes from them."""


class BatchError(ValueError):
    """Bytes that are not a complete, valid v2 record batch."""


class AvroMismatch(ValueError):
    """The data do not fit the schema. `field_path` has the names of the fields around the error, the innermost first."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.field_path: list[str] = []

    def __str__(self) -> str:
        reason = str(self.args[0])
        return f"{'.'.join(reversed(self.field_path))}: {reason}" if self.field_path else reason

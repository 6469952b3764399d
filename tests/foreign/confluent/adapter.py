"""A pytest plugin that runs confluent-kafka 1.7.0's tests on a later release, as 1.7.0 lacks wheels for our Python.

Since 1.8.2, the constructors of the Protobuf serializers need a setting that these tests do not know.
"""

from functools import partialmethod

from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer

for kind in (ProtobufSerializer, ProtobufDeserializer):
    # mypy refuses an assignment to a method.
    setattr(kind, "__init__", partialmethod(kind.__init__, conf={"use.deprecated.format": False}))  # noqa: B010

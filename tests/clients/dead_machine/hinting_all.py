"""A node program that sends refresh hints to all client libraries, to measure the effect on those normally excluded."""

from quorumlog.node.__main__ import main
from quorumlog.node.refresh_hints import plan
from quorumlog.node.refresh_hints.software import HintLimits, limits_of

FEEDER = "feeder"  # the software name of the producer that writes for the consumers


def limits_of_any(name, version):
    limits = limits_of(name, version)
    return limits if name == FEEDER else HintLimits(fetch=limits.fetch or 3, produce=1, may_close=True)


if __name__ == "__main__":
    plan.limits_of = limits_of_any
    main()

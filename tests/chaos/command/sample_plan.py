"""A sample cluster and plan for the tests of `quorumlog chaos`."""

from quorumlog.chaos.messages import LoadPlan, Survey
from quorumlog.chaos.plan import Plan
from quorumlog.chaos.targets.commands import commands_target

LOAD = LoadPlan("run", 7, 1, 3, 100, "all", {})
CLUSTER = Survey("ours", {node: f"node-{node}.invalid:9092" for node in (1, 2, 3)}, [1, 2, 3], "", [], [])
TARGET = commands_target(CLUSTER.addresses, stop="stop {node}", start="start {host} ${node}")
PLAN = Plan(CLUSTER, LOAD, TARGET, ["stop"], 60, 10, 60)

"""More partitions for a topic, so that each key stays in order. `metadata/growth.py` has the rule that the nodes apply.

    plan_growth -> begin_growth -> producers learn of the new partitions -> finish_growth -> check_order

Change here: the preview, the two steps, the check.
"""

from .order import Late, Order, check_order
from .plan import Plan, growth_losses, has_keys, plan_growth
from .readers import Waiting, waiting_groups
from .steps import Step, begin_growth, finish_growth, read_steps

__all__ = [
    "Late",
    "Order",
    "Plan",
    "Step",
    "Waiting",
    "begin_growth",
    "check_order",
    "finish_growth",
    "growth_losses",
    "has_keys",
    "plan_growth",
    "read_steps",
    "waiting_groups",
]

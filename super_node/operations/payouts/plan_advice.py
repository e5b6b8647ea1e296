"""Words how to change the plan of one period. `settings set` and config.yaml do not reach a closed period."""

from __future__ import annotations

from super_node.runtime.wording import period_label, worded


def plan_advice(change: str, period: str, payout: str = "") -> str:
    """Return the steps that give a period a plan with this change, such as "0 decimals".

    payout: the period's payout, which has frozen the plan; "" if the period has none."""
    steps = worded(
        f"write the whole plan with {change} into a file, and run `plan set FILE --from {period}`",
        page=f"give {period_label(period)} a plan with {change}",
    )
    if not payout:
        return steps
    return worded(
        f"undo payout {payout} with --undo, {steps}. Then pay the period under a new name",
        page=f"undo the payout, {steps}, and make the payout again",
    )

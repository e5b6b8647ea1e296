"""Shows the pay plan, and changes it after a preview."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Any, assert_never

import msgspec
import wtforms
from flask import request, url_for
from werkzeug import Response
from wtforms import (
    BooleanField,
    Field,
    FieldList,
    FormField,
    HiddenField,
    SelectChoice,
    SelectField,
    StringField,
    TextAreaField,
)
from wtforms.validators import DataRequired, ValidationError

from super_node.ledger.money.journal import exact, sum_of
from super_node.ledger.money.periods import unit_of
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger.money.plans import Budget, Plan, PlanKey, Step, read_plan
from super_node.operations.plans import PlanUpdate, differing_files, find_plan, set_plan
from super_node.pay.currency_units import as_percent
from super_node.pay.plan import in_words
from super_node.raft.settings import ConfigError
from super_node.raft.text.formatting import capitalized
from super_node.runtime.numbers import has_two_readings
from super_node.runtime.titles import period_title
from super_node.runtime.wording import abridged
from super_node.settings import iso_currency, settings_from
from super_node.web.forms import Form, done, refuse, show
from super_node.web.money_pages import READ, money_refusals, unpaid_period_choices
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

# The keys whose field holds the setting as config.yaml has it. Their order is part of a preview's hash, which
# a node of another release may have computed.
_NESTED = (PlanKey.STEPS, PlanKey.BUDGETS)
_LAST = (PlanKey.MIN_MEASURED_PERCENT.value, "approval")
_PLAIN = (*(key.value for key in PlanKey if key not in (*_NESTED, *_LAST)), *_LAST)
_STALE = "The plan was changed after you opened this page. Compare the plans before you replace it."

pages = Routes("plan")


def _trimmed(text: str | None) -> str:
    return (text or "").strip()


def _text(label: str, description: str = "", *validators: Any) -> StringField:
    return StringField(label, validators, [_trimmed], description)


def _steps(text: str | None) -> dict[str, str]:
    """Read lines such as `90%: 50%`. Raises ValidationError."""
    steps = {}
    for line in filter(str.strip, (text or "").splitlines()):
        uptime, colon, factor = map(str.strip, line.partition(":"))
        if not colon or ":" in factor or uptime in steps:
            raise ValidationError(f"Correct “{line}”: give each uptime once, on a line such as 90%: 50%.")
        steps[uptime] = factor
    return steps


class Amounts(wtforms.Form):
    """What both the plan and a group's budget have."""

    pool = _text(
        "Pool", "The amount that the services share in each period. With a rate, the most they earn."
    )
    rate = _text("Rate", "A fixed amount for each unit of weight and period, or for each point.")
    steps = TextAreaField(
        "Uptime steps",
        [lambda _form, field: _steps(field.data)],
        description="One step on each line. “90%: 50%” pays half from 90% uptime. Below the lowest step, a "
        "service earns nothing.",
    )

    def amounts(self) -> dict[str, Any]:
        """Return the fields that are filled in, as config.yaml has them."""
        typed = {"pool": self.pool.data, "rate": self.rate.data, "steps": _steps(self.steps.data)}
        return {key: value for key, value in typed.items() if value}


class BudgetForm(Amounts):
    """A group's own amounts."""

    group = _text("Group")

    def validate_group(self, field: Field) -> None:
        """Check the name here, because the error of a whole plan does not say which budget has it."""
        try:
            settings_from({"payouts": {"budgets": {field.data: {}} if field.data else None}})
        except ConfigError as error:
            raise ValidationError(f"Group: {error.problem}.") from None


class PlanForm(Form, Amounts):
    """changes: PeriodPlan.changes when the page was made. previewed: a hash of the values in its preview."""

    changes = HiddenField()
    previewed = HiddenField()
    period = SelectField("First period", description="The plan applies from the beginning of this period.")
    currency = _text(
        "Currency", "A code such as EUR, or a token's symbol.", DataRequired("Enter a currency.")
    )
    decimals = _text("Decimals", "Required for a token. If empty, the currency's usual decimals apply.")
    basis = SelectField(
        "Pay by", choices=[SelectChoice("time", "Weight and time"), SelectChoice("points", "Points")]
    )
    minimum = _text("Minimum payment", "A smaller amount stays owed until the next payout.")
    cap = _text("Cap", "The most that one owner earns in a period. If empty, there is no limit.")
    min_measured_percent = _text(
        "Minimum time measured, in percent", "A service earns nothing if less of its time was measured."
    )
    approval = BooleanField(
        "A second user must approve each payout",
        description="Invite that user first. Only the command line or config.yaml can turn this off again.",
    )
    budgets = FieldList(FormField(BudgetForm))

    def columns(self) -> list[list[Field]]:
        """Return the plan's own fields as the page arranges them."""
        return [[self.currency, self.pool, self.rate], [self.steps, self.period, self.approval]]

    def options(self) -> list[Field]:
        """Return the fields that most plans leave as they are."""
        return [self.minimum, self.cap, self.basis, self.min_measured_percent, self.decimals]

    def section(self) -> tuple[dict[str, Any], dict[str, Field]]:
        """Return the section `payouts` that the form stands for, and the field of each key."""
        section = self.amounts() | {key: self[key].data for key in _PLAIN if self[key].data}
        section["approval"] = self.approval.data
        fields: dict[str, Field] = {f"payouts.{key}": self[key] for key in (*_PLAIN, "steps")}
        for row in (each.form for each in self.budgets if each.form.group.data or each.form.amounts()):
            group, budgets = row.group.data, section.setdefault("budgets", {})
            if not group or group in budgets:
                refuse(self, row.group, "Enter a group that has no other budget, or empty all four fields.")
            budgets[group] = row.amounts()
            fields[f"payouts.budgets[{group}]"] = row.group
            fields |= {f"payouts.budgets[{group}].{each.short_name}": each for each in row}
        return section, fields


@pages.get("/plan", Needs("PLAN SHOW", "MONEY PAGE"))
def edit() -> Response:
    planned = find_plan(visit.cluster, request.args.get("period"))
    choices = _open_periods(planned)
    values = (
        _values(planned.plan)
        if planned.plan
        else {"currency": visit.settings.payouts.currency, "min_measured_percent": "50"}
    )
    form = PlanForm(
        data=values,
        period=planned.period,
        changes=str(planned.changes),
        approval=planned.approval,
    )
    form.period.choices = choices
    return _show(form, planned, is_fixed=all(choice.value != planned.period for choice in choices))


@pages.post("/plan", Needs(*READ, "PLAN SET"), slow=True)
def change() -> Response:
    form = PlanForm()
    planned = find_plan(visit.cluster, form.period.data)
    form.period.choices = _open_periods(planned)
    if not form.validate():
        return _show(form, planned)
    section, fields = form.section()
    if planned.approval and not form.approval.data:
        refuse(form, form.approval, "Approval is on, and one person cannot turn it off here.")
    if form.errors:
        return _show(form, planned)
    given = visit.cluster, {"payouts": section}, "", planned.period
    typed = hashlib.sha256(msgspec.json.encode([planned.period, planned.approval, section])).hexdigest()
    is_stale, preview = form.changes.data != str(planned.changes), {}
    with money_refusals(form, fields):
        if "apply" in request.form and form.previewed.data == typed and not is_stale:
            message = "Nothing has changed."
            if set_plan(*given, changes=planned.changes).is_change:
                message = f"The plan is set from {period_title(planned.period)} on."
            return done(message, url_for("plan.edit", period=planned.period))
        update = set_plan(*given, dry_run=True, progress=visit.progress)
        if is_stale and update.is_change:
            refuse(form, None, _STALE)
        elif "apply" in request.form and update.is_change:
            refuse(form, None, "You have edited the plan since its preview. Check the new preview first.")
        form.changes.data, form.previewed.data = str(update.before.changes), typed
        planned, preview = update.before, _preview(update)
    return _show(form, planned, **preview)


def _open_periods(planned: PeriodPlan) -> list[SelectChoice]:
    """Return the periods with which a plan can begin, the running one first."""
    return unpaid_period_choices() + [
        SelectChoice(name, capitalized(period_title(name))) for name in planned.coming
    ]


def _show(form: PlanForm, planned: PeriodPlan, **preview: Any) -> Response:
    if all(each.form.group.data for each in form.budgets):
        form.budgets.append_entry()
    words = in_words(planned.plan, planned.change.unit) if planned.plan and planned.change else ""
    shown = {"warnings": differing_files(planned), "unit": unit_of(planned.period)} | preview
    return show("money/plan.html", form=form, planned=planned, words=words, **shown)


def _preview(update: PlanUpdate) -> dict[str, Any]:
    old, new = update.before.plan, read_plan(update.file.plan)
    assert new is not None
    is_comparable = old is None or old.currency == new.currency
    changed = [it for it in update.effects if not is_comparable or exact(it.after) != exact(it.before or "0")]
    changed.sort(key=lambda each: exact(each.after) - exact(each.before or "0"))
    return {
        "update": update,
        "new": new,
        "new_words": in_words(new, update.file.unit),
        "warnings": update.warnings,
        "effects": changed,
        "below_minimum": abridged([payment.name for payment in update.below_minimum]),
        "total_before": sum_of([each.before or "0" for each in update.effects]),
        "total_after": sum_of([each.after for each in update.effects]),
    }


def _values(plan: Plan) -> dict[str, Any]:
    """Return the form's values for a plan, so that an unchanged form gives the same plan."""
    return {key: _form_value(plan, key) for key in PlanKey}


def _form_value(plan: Plan, key: PlanKey) -> str | list[dict[str, str]]:
    """Return the content of a key's field. A new key also needs that field in PlanForm and its columns."""
    match key:
        case PlanKey.CURRENCY:
            return plan.currency
        case PlanKey.DECIMALS:
            is_standard = iso_currency(plan.currency) == (plan.currency, plan.decimals)
            return "" if is_standard else str(plan.decimals)
        case PlanKey.BASIS:
            return plan.basis
        case PlanKey.STEPS:
            return _typed_steps(plan.steps)
        case PlanKey.POOL:
            return _typed_amount(plan.pool)
        case PlanKey.RATE:
            return _typed_amount(plan.rate)
        case PlanKey.MINIMUM:
            return _typed_amount(plan.minimum)
        case PlanKey.MIN_MEASURED_PERCENT:
            return str(plan.min_measured_percent)
        case PlanKey.BUDGETS:
            return [_budget_values(plan, budget) for budget in plan.budgets or ()]
        case PlanKey.CAP:
            return _typed_amount(plan.cap or None)
        case _:
            assert_never(key)


def _budget_values(plan: Plan, budget: Budget) -> dict[str, str]:
    return {
        "group": budget.group,
        "pool": _typed_amount(budget.pool),
        "rate": _typed_amount(budget.rate),
        "steps": "" if budget.steps == plan.steps else _typed_steps(budget.steps),
    }


def _typed_amount(amount: str | None) -> str:
    if not amount:
        return ""
    return f"{amount}0" if has_two_readings(amount) else amount


def _typed_steps(steps: Sequence[Step]) -> str:
    return "\n".join(f"{step.uptime_percent}%: {as_percent(step.factor)}" for step in steps)

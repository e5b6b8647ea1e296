"""The letters to owners about payouts, payments and their accounts."""

from __future__ import annotations

from urllib.parse import quote

from super_node.ledger.enrollment.account_syntax import OTHER
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.payments import UNOWNED, HoldReason
from super_node.ledger.notification.notice_kinds import (
    AccountNotice,
    BalanceEffect,
    NoticeKind,
    PaymentNotice,
)
from super_node.ledger.notification.notice_replies import NotifiedPayment
from super_node.notify.events import Event, MoneyInPayout, PointsInPayout
from super_node.notify.letters import Letter, PageLink, owner_link, paragraph, service_link
from super_node.notify.markup import as_text
from super_node.notify.network import NetworkFacts
from super_node.pay.currency_units import display
from super_node.raft.text.formatting import counted
from super_node.runtime.titles import payout_title, period_title

IF_NOT_REQUESTED = "If you did not ask for this change, contact the operator now, before the next payout."
_IF_MISSING = "If the money has not arrived in a few days, please contact the operator."
_NOT_ONLY_PAY = "This differs from what the services have earned in the period. The statement shows why."
_UNTIL_SENT = "We will write again when the money is sent."


def shortened(abbreviation: str) -> str:
    """Return an account or an address that the ledger has abbreviated, as the pages show it."""
    words = abbreviation.replace("...", "…").split()
    return " ".join(map(as_text, words))


def _money(amount: str, currency: str) -> str:
    return display(amount, as_text(currency))


def _to_account(event: Event) -> str:
    account = event.details.account
    return f" to {shortened(account)}" if account and not account.startswith(OTHER) else ""


def _payout(name: str) -> str:
    title = payout_title(name)
    return f"payout “{as_text(name)}”" if title == name else f"payout for {title}"


def points_in_payout(event: Event, part: PointsInPayout, network: NetworkFacts) -> Letter:
    """Return the letter about a service's part of a payout of points."""
    payout = _payout(part.payout)
    name = as_text(network.name(part.follower))
    points = counted(part.points, "point")

    if event.kind == NoticeKind.UNDONE:
        subject = f"The payout of {points} for {name} was canceled"  # also a webhook's title
        text = f"The {payout} was undone, so {name} has its {points} back. A later payout will pay them."
    elif event.kind == NoticeKind.PAID:
        subject = f"The pay for {points} of {name} was sent"
        text = f"The {payout} has paid {points} for {name}. {_IF_MISSING}"
    else:
        subject = f"{points} of {name} will be paid"
        text = f"The {payout} has taken {points} from the balance of {name}, to pay them. {_UNTIL_SENT}"
    return Letter(subject, [text], service_link(part.follower))


def money_in_payout(event: Event, part: MoneyInPayout, network: NetworkFacts) -> Letter:
    """Return the letter about a payee's part of a payout of money."""
    payment = part.payment
    service = as_text(network.name(event.follower))
    noun = "pay" if part.is_only_pay or not part.period else "payment"
    pay = f"The {noun} of {service}" if service else f"Your {noun}"
    if part.period:
        pay += f" for {period_title(part.period, year=False)}"
    with_amount = f"{pay}, {_money(payment.amount, payment.currency)},"

    if event.kind == NoticeKind.UNDONE:
        subject = f"{with_amount} will not be sent as announced"
        advice = "The payout was undone. We will write again when another payout replaces it."
    elif part.only_follower:  # the owner's payment may have another amount, or be held back
        state = "was settled with its owner" if event.kind == NoticeKind.PAID else "is part of a payout"
        subject = f"{with_amount} {state}"
        advice = ""
    elif event.kind == NoticeKind.PAID:
        subject = f"{with_amount} was sent{_to_account(event)}"
        advice = _IF_MISSING
    elif not is_zero(payment.amount):
        subject = f"{with_amount} will be sent{_to_account(event)}"
        advice = _UNTIL_SENT
    elif not is_zero(payment.carried):
        subject = f"{pay}, {_money(payment.carried, payment.currency)}, waits for a later payout"
        advice = _why_held(payment)
    else:
        subject = f"There is no payment for {service or 'you'} in the {_payout(part.payout)}"
        advice = "Nothing was earned, or the pay has repaid a negative balance."

    if noun == "payment" and event.kind != NoticeKind.UNDONE:
        advice = paragraph(_NOT_ONLY_PAY, advice)

    reader = "" if service else payment.name or payment.payee
    return Letter(subject, [paragraph(f"{subject}.", advice)], _payout_link(event, part), reader)


def _why_held(payment: NotifiedPayment) -> str:
    if payment.held == HoldReason.NO_ACCOUNT:
        return "There is no account to pay it to. Please give the operator your account."
    if payment.held == HoldReason.BELOW_MINIMUM:
        return "It is below the minimum for a payment, and is added to your next pay."
    return ""


def _payout_link(event: Event, part: MoneyInPayout) -> PageLink:
    payee = part.payment.payee
    if payee.startswith(UNOWNED):
        return service_link(event.follower)
    if event.kind == NoticeKind.UNDONE or not part.period:  # there is no statement
        return owner_link(payee)
    label = f"See the statement for {period_title(part.period)}"
    return PageLink(label, f"/o/{payee}/{quote(part.payout, safe='')}")


def single_payment(event: Event, notice: PaymentNotice) -> Letter:
    """Return the letter about a payment that has changed apart from its payout."""
    payment = f"Your payment of {_money(notice.amount, notice.currency)}"
    repays_debt = "The amount first repays your negative balance. If any is left, a later payout pays it."

    if notice.kind == NoticeKind.SENT:
        subject = f"{payment} was sent{_to_account(event)}"
        advice = _IF_MISSING
        if notice.effect == BalanceEffect.DEDUCTED:
            subject += ", and is deducted from your balance"  # a digest has only the subject
            advice = (
                "The money was sent although this payment was undone or already paid. Later payouts "
                "withhold a negative balance."
            )
    elif notice.kind == NoticeKind.REOPENED:
        subject = f"{payment} is still pending"
        advice = f"It was marked as paid by mistake. {_UNTIL_SENT}"
    elif notice.effect == BalanceEffect.SET_OFF:
        subject = f"{payment} was set off, and will not be sent"
        advice = repays_debt
    else:
        subject = f"{payment}{_to_account(event)} did not arrive"
        effect = "You are owed the amount again, and a later payout pays it."
        if notice.effect == BalanceEffect.IN_DEBT:
            effect = repays_debt
        advice = f"{effect} If your account has changed, propose the new account on your page."

    opening = f"{subject}. It is part of the {_payout(notice.payout)}."
    return Letter(subject, [opening, advice], owner_link(event.details.owner), notice.owner_name)


def changed_account(notice: AccountNotice) -> Letter:
    """Return the letter about a new payment account. It has no link, so it does not resemble phishing."""
    old = shortened(notice.old_account)
    new = shortened(notice.new_account)
    paragraphs = [f"Your payment account was changed from {old} to {new}.", IF_NOT_REQUESTED]
    return Letter("Your payment account was changed", paragraphs, None, notice.owner_name)

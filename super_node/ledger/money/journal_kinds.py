"""The accounts, the kinds of entry and the actions of the journal. The values are stored, and never change.

journal.py shows how money moves between the accounts.
"""

from super_node.ledger.field_types import OpenEnum


class BookAccount(OpenEnum):
    """An account that an entry debits or credits."""

    # Each owner has these accounts in each currency.
    OWED = "owed"
    PENDING = "pending"
    PAID = "paid"

    # The payer's accounts take the other side.
    BUDGET = "budget"
    ADJUSTMENTS = "adjustments"
    CLEARING = "clearing"


class JournalEntryKind(OpenEnum):
    """Why an entry moves its amount."""

    # These kinds change what an owner is credited.
    EARNED = "earned"
    BACK_PAY = "back pay"
    REVERSED = "reversed"
    ADJUSTMENT = "adjustment"
    MOVED = "moved"
    CARRIED = "carried"  # takes over a balance from a payout that the books did not check

    # These kinds change a payment's state: see payment_states.py.
    DUE = "due"
    EXPORTED = "exported"
    PAID = "paid"
    RETURNED = "returned"
    CANCELLED = "cancelled"
    REOPENED = "reopened"  # reverses a mistaken PAID: the payment is exported again, or due if no file has it

    # These kinds name a payment without changing its state.
    PREPARED = "prepared"  # a recipient in a payment file
    OVERPAID = "overpaid"  # a further debit
    REFUNDED = "refunded"  # the return of a further debit
    NOTED = "noted"  # a report that moves no money
    REDATED = "redated"  # a move into the year of the bank's date

    # The kinds of doubt, which doubts.py explains.
    OTHER_BALANCE = "other balance"
    UNKNOWN_BALANCE = "unknown balance"
    OTHER_ACCOUNT = "other account"
    MAYBE_SENT = "maybe sent"
    MAYBE_UNSENT = "maybe unsent"
    MISSING_ENTRIES = "missing entries"


class JournalAction(OpenEnum):
    """What a transaction does."""

    # These actions have no entries. They begin work on a payout.
    OPEN = "open"
    IMPORT = "import"
    MARK = "mark"
    UNDO = "undo"

    # booking.py does that work, one page to a transaction.
    BOOK = "book"
    SETTLE = "settle"
    CANCEL = "cancel"

    # Approval (see approval.py) and export
    APPROVE = "approve"
    APPROVE_PART = "approve part"
    APPROVE_TOKEN = "approve token"
    PREPARE = "prepare"
    EXPORT = "export"

    # Changes of a balance
    ADJUST = "adjust"
    MOVE = "move"

    # Changes of a payment by hand
    CONFIRM = "confirm"  # paid
    TAKE_BACK = "take back"  # returned
    REVIVE = "revive"  # paid after all
    REOPEN = "reopen"  # not paid after all; it has the date of the transaction that it reverses

    # From a bank's reply
    DEBIT = "debit"
    REJECT = "reject"
    RETURN = "return"
    REDATE = "redate"  # several that add up to nothing precede the booking that has caused them
    UNMATCHED = "unmatched"  # a booking that only the user can settle; it has no entries

    DOUBT = "doubt"  # see doubts.py

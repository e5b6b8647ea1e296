"""The actions of the audit trail. docs/guides/audit.md describes them."""

from super_node.ledger.field_types import OpenEnum


class ActKind(OpenEnum):
    """What has made the changes of an act (acts.py). The values are stored, so they never change."""

    NONE = ""  # a single change
    SHEET = "sheet"
    FORM = "form"
    UNDO = "undo"


class AuditAction(OpenEnum):
    """What an audit entry records. The values are stored, so they never change."""

    # Money
    PAYOUT = "payout"
    PAYOUT_APPROVE = "payout.approve"
    PAYOUT_TOKEN = "payout.token"
    PAYOUT_EXPORT = "payout.export"
    PAYOUT_REPEAT = "payout.repeat"
    PAYOUT_POOL = "payout.pool"
    PAYOUT_PLAN = "payout.plan"
    PLAN = "plan"
    POLICY = "policy"  # the reward policy
    MONEY_ADJUST = "money.adjust"
    MONEY_MOVE = "money.move"
    MONEY_REOPEN = "money.reopen"
    PERIOD_EXPIRE = "period.expire"
    EXCUSE_BEGIN = "correction"  # FLEET EXCUSE as a whole
    EXCUSE = "excuse"  # its effect on one service
    EXCUSE_AGAIN = "excuse.again"
    CORRECT = "correct"
    WITHDRAW = "withdraw"
    POINTS_ADJUST = "adjustment"
    CLAIM = "claim"

    # Services
    ADD = "add"
    NAME = "name"
    OWNER = "owner"
    GROUP = "group"
    WEIGHT = "weight"
    CHECK = "check"
    NOTIFY = "notify"
    PUSH = "push"
    RETIRE = "retire"
    REMOVE = "remove"
    ENROLL = "enroll"
    PARDON = "pardon"
    MAINTENANCE = "maintenance"  # FOLLOWER AWAY and BACK
    WINDOW = "window"

    # Owners
    OWNER_ADD = "owner.add"
    OWNER_NAME = "owner.name"
    OWNER_EMAIL = "owner.email"
    OWNER_ACCOUNT = "owner.account"
    OWNER_HOLDER = "owner.holder"
    OWNER_ADDRESS = "owner.address"
    OWNER_REQUEST = "owner.request"
    OWNER_REMOVE = "owner.remove"
    OWNER_ERASE = "owner.erase"

    # Logins
    USER = "user"
    USER_EMAIL = "user.email"
    USER_LINK = "user.link"
    USER_LOGOUT = "user.logout"
    USER_PROPOSE = "user.propose"
    USER_CONFIRM = "user.confirm"
    USER_REJECT = "user.reject"

    # Other
    SETTINGS = "settings"
    ANNOUNCEMENT = "announcement"
    SITE = "site"
    INVITE_NODE = "invite node"
    SUPERSEDED = "superseded"
    OVERRULED = "overruled"

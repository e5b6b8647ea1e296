"""The versions of the state machine's rules, and the features that each version introduced.

The version in force is recorded in the log, so every node applies every entry in the same way. An empty log
has version 1, and the entry `~RULES n` raises it. Entries before that one keep their old meaning in every
later release. A leader proposes `~RULES n` once all members have announced that they support version n.

No cluster runs below OLDEST_RUNNING, the version of the previous release. A node rejects older peers, and a
new leader's first entry activates at least that version. The older versions remain only to read stored data.

To change a rule, add a name below and compare `Context.rules` or `Machine.rules` with it. A version that has
been released never gains a feature.
"""

from __future__ import annotations

from enum import IntEnum


class Rules(IntEnum):
    """Each feature's first version. Features of one release share a version."""

    FIRST = 1  # release 0.1.0

    CLAIM_RETRY = 2  # a rejected claim is evaluated again once the balance covers it

    PAYOUT_RECORDS = 3  # a payout has a record and claims of its own, can exclude members, and can be undone
    LATE_REPORTS = 3  # a late report for the follower's own turn is not spam
    BOUNDED_WAITS = 3  # a jump of log time does not change when a follower is told to report

    SHARED_SESSIONS = 4  # the user `default` has the same sessions with and without a users file

    PIECES = 5  # a large interval is assigned and scored in batches, one log entry each

    CLUSTER_USERS = 6  # replicated users: ACL SETUSER, ACL DELUSER, ~AS

    MORE_KEY_COMMANDS = 7  # RENAME, COPY, SETNX and other Redis commands
    SCRIPTS = 7  # EVAL and EVALSHA of known scripts
    PUBLISH_RELAY = 7  # nodes forward published messages to each other

    HEALTH_CHECKS = 8  # checks, weights and maintenance; a majority of the nodes scores checks and members
    NOTICES = 8  # the ledger keeps notices for `notify`

    UPTIME = 9  # time is counted as up, down, maintenance or unmeasured; banned services are probed; RETIRE
    CHECK_OPTIONS = 9  # METHOD, BODY, HEADER, JSON, FRESH, REDIRECTS and SEND; URLs as a browser shows them
    CURL_PROBES = 9  # the nodes probe at the same moment, and report findings that version 8 does not know
    OWNERS = 9  # owners, names and groups, the audit trail, corrections, and windows for many followers
    TYPED_ARGUMENTS = 9  # arguments such as 1h, +120 and 1,000
    PERIODS = 9  # pay periods and their payouts; own claims are listed until they are marked as paid
    OUTAGE_NOTICES = 9  # notices of outages, expiring certificates and unmeasured services

    UPTIME_THRESHOLDS = 10  # replies never round an uptime up onto a threshold, such as 90%
    PAYOUT_RULES = 10  # a period's payout records its rules version, which decides on its Safe file
    PASTED_ACCOUNTS = 10  # an IBAN may have typographic spaces, and an Ethereum address the prefix eth:

    BOOKS = 10  # the books of money, replicated pay plans, and each period's groups and excused time

    LOGINS = 10  # login links and sessions for the pages

    PUSHES = 10  # followers report to /push/TOKEN

    PAYEE_DETAILS = 10  # an owner has an account holder and a postal address

    REQUESTS = 10  # owners' disputes and proposals; the first failed probe of each outage is kept
    BROWSER_EDITS = 10  # the ledger records which values were last set in a browser form
    ANNOUNCEMENTS = 10  # public announcements; a window records when it was announced or canceled
    SHARED_TRIALS = 10  # a node probes a service at once when another node asks

    CHECK_TYPES = 10  # WebSocket, gRPC, TLS, DNS and ICMP; several checks and conditions; CONNECT, PIN, AGE

    LARGE_WEIGHTS = 10  # a weight may be as large as a stake
    OWN_POINTS = 10  # a new owner gets neither the points nor the history of a former owner

    LARGE_REGISTERS = 10  # among very many followers, an interval closes in smaller batches

    FORGOTTEN_PLUS = 10  # FOLLOWER AWAY explains a start of 3600 that was meant as +3600
    REPEATED_BANS = 10  # a ban's notice says whether the follower was already banned in the same outage
    OLD_PERIODS = 10  # the lists of periods and payouts have further pages; a notice precedes an expiry
    CHECKS_OF_8 = 10  # FOLLOWER CHECK accepts all that version 8 does: a repeated option, an empty TEXT

    IMPORTED_PAYMENTS = 11  # marking a payout from before the books as paid covers all of its payments
    OVERRIDDEN_PLANS = 11  # PERIOD OVERRIDE pays a period under another plan than its own
    OWN_COLUMNS = 11  # the ledger knows the followers whose fleet file was written for 0.9.0
    UPGRADE_TIME = 11  # the ledger knows when it was upgraded, so that what is older keeps its behavior

    PARTIAL_CHECKS = 11  # a service with several checks is judged by the checks that could run
    TLS_TEXT = 11  # tls:// takes SEND and TEXT

    PUSH_OUTAGES = 11  # time is unmeasured while pushes cannot reach the cluster
    PUSH_SETUP = 11  # a single push does not end the time for installing a token
    PUSHED_FAILURES = 11  # a push can report that the service is down
    TYPED_CHECKS = 11  # FOLLOWER CHECK rewrites spellings such as !== 'error'
    RESTORE_DOUBTS = 11  # MONEY DOUBTS names the owners whose books a restore could not establish
    OWED_BACK_PAY = 11  # a payout of what is owed may have back pay
    OTHER_ACCOUNTS = 11  # other:TEXT is an account that is paid by hand
    LABELED_IBANS = 11  # an account may begin with IBAN:

    LASTING_REVOCATIONS = 11  # a revocation voids the login's open proposals, and survives a restore
    MAILED_LINKS = 11  # a mailed login link does not displace a link that an operator has created

    SHARED_SETTINGS = 11  # the log holds the shared settings; a plan belongs to a period by name

    TWO_PEOPLE = 11  # nobody approves their own change, and no page lets one user weaken the approval

    AUDITORS = 11  # the role auditor
    ERASURE = 11  # OWNER ERASE
    REOPENED_PAYMENTS = 11  # MONEY REOPEN puts back a payment that was marked as paid by mistake

    SENDER_RANKS = 11  # a notifier takes the lease from a notifier that is less able to send
    PENDING_WORK = 11  # NOTICE WORK lists what waits for the staff
    OWNER_NEWS = 11  # notices of retirements, transfers and lasting outages; a payout's follows its approval
    LONG_INVITATIONS = 11  # the link of an invitation lasts a week

    DAILY_TOTALS = 11  # 90 days of uptime and response time for each service
    WHOLE_OUTAGES = 11  # the ledger knows which outages only unmeasured time has divided
    PAY_WARNINGS = 11  # an owner is notified before downtime reduces a service's pay
    OPTIONAL_DATABASE = 11  # nothing is queued for MongoDB while database.enabled is false

    BANK_BOOKINGS = 11  # the journal has the bank's bookings, and a payment can be paid more than once
    SET_OFFS = 11  # an owner is notified of a payment that lowers the balance, and of a set-off

    DRAFT_PERIODS = 11  # an unpaid period can be corrected, and an excuse can be withdrawn
    SERVICE_WINDOWS = 11  # an admin's maintenance window can be for one follower

    SHARED_MOMENTS = 11  # several services are probed at one moment
    SITE_NAMES = 11  # a node has a site name
    FIRST_CALENDAR = 11  # before the first service and plan, a new calendar replaces the running period
    NODE_INVITATIONS = 11  # a machine joins with a token

    FULL_WITHDRAWALS = 12  # all that no payout includes can be withdrawn, also settings and adjusted points
    UNWEIGHTED_BONUSES = 12  # a correction neither scales nor divides adjusted points
    WEIGHTS_IN_TIME = 12  # retired time, and a stop of the cluster, keep the weight that preceded them
    EXCUSED_DISPUTES = 12  # a dispute can be accepted although its downtime is excused already
    PERIOD_PREVIEWS = 12  # PERIOD PREVIEW and PERIOD EDITS
    PROPOSED_RULES = 12  # LOGIN ADD refuses to propose an ACL rule that is not UTF-8

    CLUSTER_KEYS = 12  # the log holds each member's values of the keys that affect measurement and retention
    SUCCESSORS = 12  # a cluster recognizes the cluster that was restored from its backup, and stops paying
    LOCKOUTS = 12  # a service that cannot report after a restore with a new CA is unmeasured

    OWN_IDS = 12  # the ids of payments and files can differ from those of every other cluster
    KEPT_STATES = 12  # repeating a payment's state settles the bank's reports; MONEY REJECTIONS
    REPEATED_FILES = 12  # MONEY REPEAT

    FORMER_DOMAINS = 12  # pushes keep working at a former web.url

    NOTICE_DETAILS = 12  # a notice has details; an excuse, a new address and a new colleague have notices
    SOLE_AUTHORS = 12  # the user who alone has changed an approved payout's accounts is not asked to approve
    UNKNOWN_MAKERS = 12  # two users approve a payout whose maker a restore has lost

    LATER_HISTORY = 13  # a cluster stops paying if MongoDB has its later history; PERIOD GAPS
    WEBHOOK_TITLES = 13  # the ledger knows whether the cluster was upgraded from before version 12
    LATE_STARTS = 13  # intervals that starts have interrupted are by themselves no sign of overload
    PAYMENT_DATES = 13  # MONEY SENT and REWARD SENT
    EXPORTED_IDS = 13  # a payment with an own id also has the plain id with which it was exported
    UNDONE_CHANGES = 13  # FLEET CORRECT has UNDO, and divides retired time among its owners
    AUDITED_POLICY = 13  # the audit trail records a change of the reward policy

    OWN_ACCOUNTS = 14  # an owner gets another owner's account only with SHARED
    CORRECTED_HEIRS = 14  # a corrected owner gets the balance that has passed from a service without an owner
    WHOLE_FIRST_TENURE = 14  # the correction of a first owner must include the earlier unpaid time
    PAST_GROUPS = 14  # a group's excuse covers the members of the excused time
    SOLD_LOGINS = 14  # a transfer ends the login of the service's access file
    OWN_LOGINS = 14  # LOGIN ADD does not give an existing login to a new user's address
    LATER_BACKUPS = 14  # a cluster stops paying if a backup has its later history
    ONLY_OWN_IDS = 14  # every new payout has own ids, whatever payouts.own_ids was

    PLANNED_POINTS = 14  # no payout of points begins while a period with a pay plan waits for its payout
    GROUP_POOLS = 14  # under approval, PERIOD OVERRIDE may change the amounts of a plan's pools
    APPROVED_TOKENS = 14  # a second user approves the token of every Safe file
    APPROVERS_ADDRESS = 14  # a user with the maker's email address does not count as a second person
    CHAINLESS_ACCOUNTS = 14  # the prefix eth: is rejected like that of any other chain

    LATE_WINDOWS = 14  # a maintenance window counts at once, also in a turn that is open
    WHOLE_CHECKS = 14  # a service is up only if a majority of the nodes could run all of its checks
    NO_REDIRECTS = 14  # REDIRECTS 0 is stored as STATUS 200-299, because a bare check follows redirects
    SECRET_URLS = 14  # {secret:…} marks a part of a check's URL as a secret
    FREE_OVERCLAIMS = 14  # a claim above the balance costs no penalty
    UNPAID_POINTS = 14  # REWARD CLAIM is refused while the pay plan pays for time

    LOCAL_ALLOWANCE = 14  # the month or year of the maintenance budget is in the network's time zone
    FORMER_DISPUTES = 14  # a former owner can dispute an outage of that owner's own time
    CHANGED_ROLES = 14  # LOGIN ROLE
    REVOKED_LOGINS = 14  # the audit trail has a revoked user's removed address; a restored user is logged out
    REJOINED_OUTAGES = 14  # a running outage is in one piece again once its excuse is undone

    ACTS = 14  # an audit entry names its sheet, form or undo; FLEET EDIT, FLEET UNDO and OWNER REMOVE

    ALL_NOTICE_KINDS = 14  # a notice is kept whichever release has sent the last notices
    SHORTEST_PERIOD = 14  # a first period that was planned in its last millisecond ends like any other

    FINDING_DETAILS = 15  # a finding says what a redirect has withheld, and which certificate expires when
    OWN_CERTIFICATES = 15  # each certificate of a service has its own notices
    OUTSIDE_EDITS = 15  # the ledger records the values that commands have set, and an owner's former accounts

    KEPT_FOR_UNDO = 15  # an undo restores a check's secrets, and the access and address that a transfer ends
    UNDONE_OWNERS = 15  # an undo can leave a service without an owner
    AWAITED_REPORTS = 15  # after an undo or the removal of its check, a service has a day to report
    UNDONE_ACCOUNTS = 15  # an account that an undo has restored does not count as changed


FIRST, NEWEST = int(min(Rules)), int(max(Rules))
OLDEST_RUNNING = 13
OLDEST_RELEASE = f"0.{OLDEST_RUNNING}.0"  # the oldest release whose nodes work with this release

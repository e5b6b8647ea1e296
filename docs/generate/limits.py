"""limits.md: the fixed limits that a user can meet. Every figure is read from the code."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import AnyStr

from docs.generate.markdown import Blocks, link, table
from super_node import commands
from super_node.checks import content, curl, dial, grpc, rounds, starttls, websocket
from super_node.cli.payouts import verify
from super_node.cli.setup import invite
from super_node.clients import (
    connection,
    costs,
    handler,
    mailbox,
    request,
    resp,
    subscriptions,
    tracking,
    transactions,
)
from super_node.database import xlsx as workbook
from super_node.fleet import calendar
from super_node.ledger import arguments, outbox, times
from super_node.ledger.enrollment import (
    audit,
    edits,
    followers,
    owner_commands,
    request_commands,
    requests,
    services,
    terms,
    transfers,
)
from super_node.ledger.enrollment.account_syntax import MAX_EMAIL_BYTES
from super_node.ledger.enrollment.logins import INVITATION_S, LINK_S, PROPOSAL_MS
from super_node.ledger.measurement import (
    away,
    check_options,
    check_parser,
    check_types,
    intervals,
    pushes,
    uptime,
    why,
    windows,
)
from super_node.ledger.money import corrections, excuse_commands, periods, plan_commands, plans
from super_node.ledger.money.journal import MAX_EXPORTS
from super_node.ledger.notification import announcement_commands, announcements, notice_commands, notices
from super_node.machine import logins, scripts, strings, users
from super_node.notify import mail_servers, messages, notifier
from super_node.operations import effects
from super_node.pay import bank_archives, bank_replies, paypal, safe, sepa
from super_node.pay.bank_replies import MAX_BYTES
from super_node.raft.application import sessions
from super_node.raft.security import pem
from super_node.raft.settings import files
from super_node.raft.worker import forwarded, membership
from super_node.restore.from_mongodb import reading
from super_node.security import acl_rules, permissions, rights
from super_node.security import users as users_file
from super_node.server import relay, snapshot_streams
from super_node.tables import cells, reader, xlsx
from super_node.web import app, earnings, fleet_view, forms, gate, history, jobs, lanes, pages, public, server
from super_node.web.views import api, login
from super_node.web.views import books as book_pages
from super_node.web.views.sheet import MAX_LINES

_INTRODUCTION = """\
# Limits reference

These limits are fixed. The [configuration reference](configuration.md#limits) has those that you can set, and
[Plan capacity](../operating/capacity.md) describes memory and disk. The [command reference](commands.md) has
each command's page size. *Rejected* means that the command returns an error and changes nothing."""

_BYTES = {"GiB": 2**30, "MiB": 2**20, "MB": 10**6, "KiB": 2**10, "byte": 1}
_SECONDS = {"day": 86_400, "hour": 3600, "minute": 60, "second": 1}
_REJECTED = "Rejected"


def _in_units(amount: float, units: dict[str, int]) -> str:
    """Return the amount in the largest unit that divides it, or else in the last unit."""
    name = next((name for name, each in units.items() if amount % each == 0), [*units][-1])
    count = amount / units[name]
    return f"{count:,.10g} {name}{'s' * (name.islower() and count != 1)}"


def _size(count: int) -> str:
    return _in_units(count, _BYTES)


def _time(seconds: float) -> str:
    return _in_units(seconds, _SECONDS)


def _longest[AnyStr: (bytes, str)](pattern: re.Pattern[AnyStr], letter: AnyStr) -> str:
    """Return the length of the longest name that the pattern accepts."""
    return f"{max(length for length in range(1024) if pattern.fullmatch(letter * length))} characters"


def _shared(most: int, shared: int, least: int) -> str:
    """Describe a limit for each follower that falls in a large fleet."""
    return f"{most:,}. Above {shared // most:,} followers, {shared:,} ÷ followers, but at least {least}"


def _tables(field: str, shown: Callable[[int], str] = "{:,}".format) -> str:
    fleet, whole = (shown(getattr(each, field)) for each in (reader.LIMITS, reader.WHOLE_LEDGER))
    return f"{fleet} for `fleet apply`; {whole} for `notify` and `restore --paid`"


# For each section: what is limited, the limit, and what happens beyond it. A number is a count.
_SECTIONS: dict[str, list[tuple[str, int | str, str]]] = {
    "The fleet": [
        ("Followers, including retired ones", followers.MAX_FOLLOWERS, "A new follower is rejected"),
        (
            "Followers with a health check",
            terms.MAX_CHECKS,
            "A new check is rejected. `fleet apply` makes room by removing the checks of retired followers",
        ),
        ("Followers with a push token", pushes.MAX_TOKENS, "A new token is rejected"),
        ("Period or grace time of pushes", _time(pushes.LONGEST_S), "The command is rejected"),
        ("Wait for regular pushes", _time(pushes.SETUP_S), "The service is down"),
        (
            "Logged pushes of a token on one node",
            f"One in a tenth of its period, or in {_time(pushes.MAX_SPACING_MS // 1000)} if that is shorter",
            "Further pushes succeed without a log entry. Each logged push is valid for that much longer",
        ),
        ("Owners", owner_commands.MAX_OWNERS, "A new owner is rejected"),
        (
            "Turns in an interval",
            intervals.MAX_TURNS,
            """Further turns move to later intervals, as far as `rewards.turn_every` allows. Then the interval
            grows, and the leader logs the [value to set](../operating/capacity.md#large-fleets)""",
        ),
        ("Weight", services.MAX_WEIGHT, _REJECTED),
        (
            "Points of one turn",
            terms.MAX_POINTS,
            "The turn's reward or penalty is capped. Pay by time still uses the whole weight",
        ),
        ("Points of one adjustment", f"±{arguments.MAX_ADJUSTMENT:,}", _REJECTED),
        ("Transfers of one follower", transfers.MAX_TRANSFERS, "Rejected. Enroll the service under a new id"),
        ("A follower's own windows, in the current budget period and later", away.MAX_ANNOUNCED, _REJECTED),
        (
            f"""Windows for a group or for all, including those that ended in the last
            {_time(windows.KEPT_MS / 1000)}""",
            windows.MAX_WINDOWS,
            _REJECTED,
        ),
        ("Length of a window, and time until it begins", _time(times.YEAR_S), _REJECTED),
        ("Length of a weekly window", _time(windows.MAX_WEEKLY_S), _REJECTED),
        ("Lines in each section of a sheet's preview", MAX_LINES, "A download has all lines"),
        ("Public announcements", announcements.MAX_ANNOUNCEMENTS, "The oldest is removed"),
        ("Text of an announcement", _size(announcement_commands.MAX_TEXT_BYTES), _REJECTED),
        (
            "Former names, owners or accounts that a file is compared with",
            edits.MAX_FORMER_VALUES,
            "The latest name or owner, or the oldest account, is dropped",
        ),
        (
            "Corrections of one service by `fleet correct`, in the kept periods",
            corrections.MAX_KEPT,
            _REJECTED,
        ),
        ("Excuses of one service that can be withdrawn", corrections.MAX_KEPT, "The oldest becomes final"),
        ("Corrections by `fleet excuse`", excuse_commands.MAX_EXCUSES, _REJECTED),
        ("Open requests of one owner", requests.MAX_OPEN_EACH, _REJECTED),
        ("Requests of one owner in 24 hours", requests.MAX_A_DAY, _REJECTED),
        ("Open requests of all owners", requests.MAX_OPEN, _REJECTED),
        ("Kept requests of one owner", requests.MAX_KEPT_EACH, "The oldest closed request is dropped"),
        ("Kept requests of all owners", requests.MAX_KEPT, "The oldest closed request is dropped"),
        ("Bytes in the note of a request", request_commands.MAX_NOTE_BYTES, _REJECTED),
        ("Outages of a service with each node's first result", why.KEPT_FAILURES, "Only MongoDB has more"),
    ],
    "Names and texts": [
        ("Follower id", _longest(arguments._FOLLOWER_ID, b"a"), _REJECTED),
        ("Owner id", _longest(arguments._OWNER_ID, b"a"), _REJECTED),
        (
            "Name of a payout; id of a claim, adjustment, move, window or correction",
            _longest(arguments._CLAIM_ID, b"a"),
            _REJECTED,
        ),
        ("Name of a follower, owner, account holder or group", _size(arguments.MAX_NAME_BYTES), _REJECTED),
        ("Reason", _size(arguments.MAX_REASON_BYTES), _REJECTED),
        ("An owner's email address", _size(MAX_EMAIL_BYTES), _REJECTED),
        ("`address` of `FOLLOWER JOIN`", _size(arguments.MAX_ADDRESS_BYTES), _REJECTED),
        ("`data` of `FOLLOWER REPORT`", _size(arguments.MAX_DATA_BYTES), _REJECTED),
    ],
    "Health checks": [
        ("Checks of a service", check_parser.MAX_ENDPOINTS, _REJECTED),
        ("Their URLs and options together", _size(check_parser.MAX_ARGUMENT_BYTES), _REJECTED),
        ("Uses of `TEXT`, `JSON` or `SEND` in a check", check_options.MAX_USES, _REJECTED),
        ("URL", _size(check_parser.MAX_URL_BYTES), _REJECTED),
        (
            "`TEXT`, `STATUS`, `PEERS`, `CONNECT`; a path or value",
            _size(check_options.MAX_TEXT_BYTES),
            _REJECTED,
        ),
        ("A service's `BODY`, `SEND` and headers together", _size(check_types.MAX_SENT_BYTES), _REJECTED),
        ("Headers", check_options.MAX_HEADERS, _REJECTED),
        ("Name of a header", _longest(check_options._TOKEN, b"a"), _REJECTED),
        ("`REDIRECTS`", check_options.MAX_REDIRECTS, _REJECTED),
        ("`WITHIN`", _time(check_options.MAX_WITHIN_MS / 1000), _REJECTED),
        ("`CERT`", f"{check_options.MAX_CERT_DAYS:,} days", _REJECTED),
        ("`AGE`", _time(check_options.MAX_AGE_S), _REJECTED),
        ("Lag of `FRESH`", check_options.MAX_LAG, _REJECTED),
        ("Addresses of one host name", dial.MOST_ADDRESSES, "The probe does not try the others"),
        (
            f"""Body of a response, after decompression. Each piece counts as at least
            {_size(content.LEAST_PIECE)}""",
            _size(content.MOST_BYTES),
            "The probe [judges what it has read](probes.md#what-a-probe-reads)",
        ),
        ("Bytes received for a response", _size(curl.MOST_WIRE_BYTES), "The probe fails"),
        ("Header lines of a response", curl.MOST_HEADER_LINES, "The probe fails"),
        ("Frames received on a WebSocket", websocket.MOST_FRAMES, "The probe fails"),
        ("Pieces of a gRPC reply", grpc.MOST_PIECES, "The probe fails"),
        ("A mail server's reply before STARTTLS", _size(starttls.MOST_REPLY_BYTES), "The probe fails"),
        ("CPU time for `JSON`, `AGE` and `FRESH`", _time(content.JSON_CPU_S), "The probe fails"),
        ("Concurrent `fleet test` probes on one node", rounds.MOST_TRIALS, "`BUSY`"),
    ],
    "History": [
        ("Turns of each follower", followers.KEPT_OUTCOMES, "The ledger drops the oldest"),
        (
            "Turns of each follower that have the nodes' results",
            why.KEPT_TURNS,
            "The ledger drops the oldest",
        ),
        (
            "Turns of each follower that `restore` recovers from MongoDB",
            _shared(followers.KEPT_OUTCOMES, reading.MAX_OUTCOMES, 1),
            "Earlier turns are not recovered",
        ),
        (
            "Ended outages of each follower",
            _shared(uptime.MAX_OUTAGES, uptime.ALL_OUTAGES, uptime.MIN_OUTAGES),
            "The ledger drops the oldest, which `fleet excuse` then cannot correct",
        ),
        (
            "Ended outages of a follower with an open dispute",
            uptime.DISPUTED_OUTAGES,
            "The ledger drops the oldest",
        ),
        (
            "Closed pay periods",
            _shared(periods.MAX_KEPT, periods.ALL_KEPT, periods.MIN_KEPT),
            "The oldest period [expires](../guides/payouts.md#periods), and can no longer be paid",
        ),
        ("Closed intervals", intervals.KEPT_CLOSED, "The ledger drops the oldest"),
        (
            "Entries of the audit trail",
            audit.MAX_AUDIT_ENTRIES,
            """The ledger drops the oldest. `maintenance` entries, which any owner can cause, displace only
            each other once they fill half of the trail""",
        ),
        (
            "Notices",
            notices.MAX_NOTICES,
            "The ledger drops the oldest. If `notify` had not read them, it alerts the operator",
        ),
    ],
    "The queue for MongoDB": [
        (
            "Outcomes",
            f"{_size(outbox.DEFAULT_BYTES)}, or {outbox.MAX_RECORDS:,} intervals",
            "The oldest rows for `intervals` and `summary` are dropped",
        ),
        (
            "Other rows",
            outbox.MAX_ROWS,
            "New rows for days, bans, outages, shares, audit entries and rejected claims are dropped",
        ),
    ],
    "Pay": [
        ("Pay plan or shared setting, as JSON", _size(plans.MAX_PLAN_BYTES), _REJECTED),
        ("Changes of the plan", plan_commands.MAX_CHANGES, "`plan set` is rejected"),
        ("Recorded exports of one payout", MAX_EXPORTS, "A further export is rejected"),
        (
            "Periods that are planned ahead",
            calendar.PLANNED - 1,
            "If the cluster is down for longer, one period covers the rest of that time",
        ),
        (
            "Rows of each table in the preview of a bank's reply",
            book_pages.MAX_SHOWN,
            "All changes are still recorded",
        ),
        (
            "Owners in a preview of amounts",
            effects.MAX_EFFECTS,
            "The page shows the largest losses and gains",
        ),
        ("Payments in a Safe file", safe.MAX_ROWS, "`payout` writes further files"),
        ("Payments in a PayPal file", paypal.MAX_ROWS, "`payout` writes further files"),
        ("One SEPA payment", f"{sepa._MAX_AMOUNT:,} EUR", "The payment is left out, and `payout` lists it"),
        ("Name in a SEPA file", f"{sepa._NAME_LENGTH} characters", "The name is cut"),
        ("Rows that `--xlsx` writes", workbook.MAX_ROWS, "The command fails. Use `--csv`"),
    ],
    "Files": [
        ("Size of a CSV or xlsx file", _tables("file_bytes", _size), _REJECTED),
        (
            "Unpacked size of an xlsx file",
            f"""{_tables("unpacked_bytes", _size)}. At most {xlsx._MAX_RATIO} times the file's size plus
            {_size(cells.MB)}""",
            _REJECTED,
        ),
        ("Filled rows of a table", _tables("rows"), _REJECTED),
        ("Filled cells of a table", _tables("cells"), _REJECTED),
        ("Filled columns of a table", cells.MAX_COLUMNS, _REJECTED),
        ("Filled rows in which the header is sought", reader._HEADER_WITHIN, "The header is not found"),
        ("Sheets of an xlsx file", xlsx._MAX_SHEETS, _REJECTED),
        ("Lines of a CSV file", reader._MAX_LINES, _REJECTED),
        ("Characters in one row of a CSV file", cells.MB, _REJECTED),
        ("config.yaml", _size(files.MAX_CONFIG_BYTES), _REJECTED),
        ("A certificate or key file", _size(pem.MAX_FILE_BYTES), _REJECTED),
        ("A payout's record, for `verify`", _size(verify.MOST_BYTES), _REJECTED),
        ("A bank's reply, for `money reconcile`", _size(bank_replies.MAX_BYTES), _REJECTED),
        ("Entries, batches and transfers in a bank's reply", f"{bank_replies.MAX_RECORDS:,}", _REJECTED),
        ("A bank's zip archive, unpacked", _size(MAX_BYTES), _REJECTED),
        (
            "A bank's zip archive, unpacked, in the browser",
            _size(bank_archives.MAX_BYTES_IN_NODE),
            _REJECTED,
        ),
        ("Files in a bank's zip archive", f"{bank_archives.MAX_FILES:,}", _REJECTED),
        ("Transfers in a bank's zip archive", f"{bank_archives.MAX_REPORTS:,}", _REJECTED),
    ],
    "Notifications": [
        ("Followers with a `FOLLOWER NOTIFY` address", notice_commands.MAX_ADDRESSES, _REJECTED),
        ("Length of that address", f"{notice_commands.MAX_ADDRESS_LENGTH:,} characters", _REJECTED),
        ("Events or followers in one message", messages.LISTED, "The message counts the others"),
        ("Messages in flight to chats and webhooks", notifier.MAX_IN_FLIGHT, "Further messages wait"),
        ("Connections to one mail server", mail_servers.CONNECTIONS, "Further messages wait"),
        ("Marks of `NOTICE MARK`", notice_commands.MAX_MARKS, _REJECTED),
        ("Size of a mark", _size(notice_commands.MAX_MARK_BYTES), _REJECTED),
    ],
    "Commands": [
        (
            "Request, and thus a key or a value that it sets",
            "`limits.max_request_bytes`",
            "The node replies with an error and closes the connection",
        ),
        (
            "Inline request, as typed into telnet",
            _size(resp.MAX_INLINE_BYTES),
            "The node replies with an error and closes the connection",
        ),
        ("Value that `APPEND` builds", _size(strings.MAX_VALUE_BYTES), _REJECTED),
        ("Values that the `COPY` commands of one log entry copy", _size(strings.MAX_VALUE_BYTES), _REJECTED),
        ("Values in the reply of `MGET`", _size(strings.MAX_VALUE_BYTES), "An error replaces the reply"),
        (
            "Replies to the commands of a pipeline that run together",
            _size(request.MAX_REPLIES_BYTES),
            "The commands are executed, and errors replace the further replies",
        ),
        (
            "Replies to writes that a node forwards to the leader together",
            _size(forwarded.MAX_REPLY_BYTES),
            "The writes are executed, and errors replace the large replies. Send them to the leader",
        ),
        (
            "Replies that a client has not read",
            _size(connection.MAX_UNREAD_BYTES),
            "The client is disconnected",
        ),
        ("Pattern of `KEYS`, `SCAN` or an ACL rule", _size(commands.LONGEST_PATTERN), _REJECTED),
        (
            "Text matched by a part of a pattern that is between two `*` and contains `?` or `[]`",
            _size(commands.MOST_EFFORT),
            f"""Rejected in `ACL SETUSER`, and elsewhere if keys or channels of more than
            {_size(costs.SHORT_NAME_BYTES)} would make the pattern slow""",
        ),
        ("Keys that a [script](../redis.md#scripts) may scan", strings.MAX_KEYS_TO_SEARCH, _REJECTED),
        ("Token of a script's lock on several keys", _size(scripts._MAX_SHARED_TOKEN_BYTES), _REJECTED),
        (
            "Repeated invalidations that are queued on a node",
            _size(tracking.MAX_WAITING_BYTES),
            "A client that reads with tracking on is disconnected",
        ),
    ],
    "Transactions": [
        ("Commands", transactions.MAX_COMMANDS, "Rejected, and `EXEC` discards the transaction"),
        (
            "Size, including the watched keys",
            _size(transactions.MAX_BYTES),
            "Rejected, and `EXEC` discards the transaction",
        ),
        (
            "[Bulk commands](../redis.md#bulk-commands)",
            f"{costs.FEW_BULK}, or any number that takes about {_time(costs.BUDGET_US / 1e6)}",
            "`EXEC` returns `EXECABORT`",
        ),
    ],
    "Sessions": [
        ("Name of a `ONCE` session", _size(sessions.MAX_NAME_BYTES), _REJECTED),
        ("Highest sequence numbers that can be retried", sessions.KEPT_REPLIES, "A lower number is rejected"),
        (
            "Stored reply",
            _size(sessions.MAX_STORED_REPLY_BYTES),
            "A retry returns an error that confirms that the command was executed",
        ),
        ("Time without use", _time(sessions.IDLE_MS / 1000), "The session expires"),
        (
            "All sessions",
            f"{sessions.MAX_SESSIONS:,}, or {_size(sessions.MAX_TABLE_BYTES)}",
            "The least recently used session expires",
        ),
        (
            "Time for which an expired session is remembered",
            f"{_time(sessions.TOMBSTONE_MS / 1000)}, or until {sessions.MAX_TOMBSTONES:,} more have expired",
            "A retry is executed again",
        ),
    ],
    "Publish and subscribe": [
        ("Message", f"{_size(mailbox.MAX_PAYLOAD_BYTES)}, and `limits.max_request_bytes`", _REJECTED),
        ("Channel name or pattern", _size(subscriptions.MAX_NAME_BYTES), _REJECTED),
        ("Subscriptions of one connection", subscriptions.MAX_SUBSCRIPTIONS, _REJECTED),
        ("Different patterns on one node", _size(subscriptions.MAX_PATTERN_BYTES), _REJECTED),
        (
            """Patterns on one node that have text between two `*`. If that text contains `?` or `[]`, the
            pattern counts once for each byte that the text matches""",
            subscriptions.MAX_PATTERN_EFFORT,
            _REJECTED,
        ),
        (
            "Unread messages of a subscriber",
            _size(connection.MAX_PUSH_BYTES),
            "The subscriber is disconnected",
        ),
        (
            "Events of the cluster that a node has not sent yet",
            handler.MAX_EVENTS,
            "Subscribers are disconnected",
        ),
        ("Messages in flight to one node", f"About {_size(relay.WINDOW)}", "Publishers wait"),
        (
            f"Wait for a node to deliver the next {_size(relay.PARCEL)}",
            f"{_time(relay.PATIENCE_MS / 1000)}, or the longest election timeout if that is more",
            "Publishers stop waiting, and that node misses messages until it catches up",
        ),
    ],
    "Users": [
        ("Cluster users", users.MAX_USERS, "A new user is rejected"),
        ("User name, of letters, digits and `_ . @ -`", _longest(rights.NAME, "a"), _REJECTED),
        ("Password", f"At least {acl_rules.MIN_SECRET_LENGTH} characters", _REJECTED),
        ("Rules of a cluster user, as `ACL LIST` prints them", _size(users.MAX_USER_BYTES), _REJECTED),
        ("Rules in one `ACL SETUSER`; names in one `ACL DELUSER`", users.MAX_ACL_ARGUMENTS, _REJECTED),
        ("Reply of `ACL LIST`", _size(connection.MAX_UNREAD_BYTES), "Rejected. Use `ACL USERS`"),
        ("Users file", _size(users_file.MAX_FILE_BYTES), "The file is rejected"),
        ("Line of the users file", f"{users_file.MAX_LINE:,} characters", "The file is rejected"),
        ("Mistakes reported for the users file", permissions.MAX_PROBLEMS, "The node stops reading"),
        ("Time to log in", _time(connection.GRACE_S), "The client is disconnected"),
        (
            "Request before the login",
            f"{connection.PRE_AUTH_ARGUMENTS} arguments of {_size(connection.PRE_AUTH_ARGUMENT_BYTES)}",
            "The client is disconnected",
        ),
        ("Wrong passwords on one connection", connection.MAX_WRONG_PASSWORDS, "The last one closes it"),
        (
            "Login attempts on one connection with names that are not in the users file",
            connection.PRE_AUTH_LOOKUPS,
            "The client is disconnected",
        ),
    ],
    "Logins": [
        (
            "Validity of a login link",
            _time(LINK_S),
            "Request another. `login-link --valid` extends it",
        ),
        ("Validity of an invitation", _time(INVITATION_S), "Request a login link"),
        ("Validity of a join token", _time(invite.VALID_S), "Run `invite-node` again; `--valid` extends it"),
        ("Length of a session", _time(logins.SESSION_S), "Log in again"),
        (
            "Unused links of a user",
            f"{logins.MAX_LINKS} mailed, and as many created",
            "The oldest stops working",
        ),
        ("Sessions of a user", logins.MAX_SESSIONS, "The oldest ends"),
        (f"Mailed links for a user in {_time(LINK_S)}", logins.MAX_MAILS, "No mail is sent"),
        (
            "Invitations that wait for a second user",
            f"{logins.MAX_PROPOSALS}, for {_time(PROPOSAL_MS // 1000)} each",
            "The form is refused; the invitation expires",
        ),
        (
            "Wrong passwords on the login page, in a minute on one node",
            f"{login.OF_CLIENT} from a client, and {login.OF_PEER} through one proxy",
            "Status 429",
        ),
        (
            "Requests for a link, in a minute on one node",
            f"{login.MAILS_OF_CLIENT} from a client, {login.MAILS_OF_PEER} through one proxy, "
            f"and {login.MAILS_OF_ALL} in all",
            "Status 429",
        ),
        ("Forms of a user in a minute on one node", gate.FORMS_A_MINUTE, "Status 429"),
        ("Completed forms that are remembered for a user", logins.MAX_FORMS, "The oldest is forgotten"),
    ],
    "HTTP": [
        (
            "Connections to one node",
            f"{server.MAX_CONNECTIONS}, or fewer with [few open files](../operating/capacity.md#open-files)",
            "The connection that has been without a response for longest is closed; uploads go last",
        ),
        (
            f"Time for a request, between two requests, or for {_size(server.PROGRESS_BYTES)} of a file",
            _time(server.DEADLINE_S),
            "The connection is closed; an incomplete body gets status 408",
        ),
        ("Request line and headers", _size(server.MAX_HEAD_BYTES), "Status 431 if they are still incomplete"),
        (
            f"Request body. Each chunk counts as at least {_size(server.LEAST_CHUNK_BYTES)}",
            _size(pages.MAX_BODY_BYTES),
            "Status 413",
        ),
        ("Request body with an upload, after a login", _size(pages.MAX_UPLOAD_BYTES), "Status 413"),
        ("Uploaded file", _size(forms.MAX_FILE_BYTES), "The form is refused"),
        ("Uploads that one node is receiving", server.MAX_UPLOADS, "Status 503"),
        ("Uploads that one node is processing", app.MOST_UPLOADED, "Status 503"),
        (
            "Requests in progress on one node",
            app.MOST_REQUESTS,
            "Status 503, except for `/health/`. `/metrics` and `/status` are counted separately",
        ),
        ("Imports, payouts and other long work on one node", lanes.MOST_SLOW, "Further work waits"),
        ("Time for which the result of long work is kept", _time(jobs.KEPT_S), "Open the page again"),
        ("Rows on a page of the API", api.MAX_ROWS, "Status 400"),
        ("Followers in a downloaded report", history.MOST_LINES, "Status 400. Use `super-node rewards`"),
        (
            "Services in the dashboard's table",
            f"{fleet_view.MOST_PAGES} pages of {fleet_view.PAGE}",
            "The table ends. Search or filter instead",
        ),
        ("Owners or groups in the dashboard's menus", fleet_view.MOST_CHOICES, "The menu is left out"),
        ("Search text", f"{fleet_view.MAX_SEARCH} characters", "Status 400"),
        ("Statements on an owner's page", earnings.MAX_STATEMENTS, "Older ones keep their addresses"),
        ("Services on one page of the status page", public.PAGE, "There are further pages"),
        ("Outages of each service on the status page", public.OUTAGES, "Older ones are not listed"),
    ],
    "The cluster": [
        ("Members", membership.MAX_MEMBERS, "`RAFT ADD` is rejected"),
        ("Membership changes that wait", membership.MAX_WAITING, "`BUSY`"),
        ("Backups that are being read from one node", snapshot_streams.MAX_OPEN, "`BUSY`"),
    ],
}


def page() -> Blocks:
    yield _INTRODUCTION
    yield "\n".join(f"- {link(title)}" for title in _SECTIONS)
    for title, rows in _SECTIONS.items():
        yield f"## {title}"
        yield table(
            ("What", "Limit", "Beyond the limit"),
            ((what, f"{most:,}" if isinstance(most, int) else most, beyond) for what, most, beyond in rows),
        )

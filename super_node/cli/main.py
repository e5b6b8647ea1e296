"""The command line of super node: finds the command's module, nothing else. `--help` lists the commands.

Each of these modules has add_options(parser) and run(options), which returns the exit code: 0 done, 1 failed,
2 wrong arguments or settings. To add a command, write such a module and give it a line in GROUPS.
"""

from __future__ import annotations

import argparse
import gc
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from importlib import import_module
from pathlib import Path

from super_node.cli.options import PROGRESS_FILE, whole_number
from super_node.cli.parser import SuggestingParser
from super_node.cli.streams import escape_unencodable, isolating_terminals
from super_node.raft.cli.options import add_config, config_file
from super_node.raft.version import VERSION
from super_node.runtime.program import INSTALLED, PROGRAM, how_it_runs
from super_node.runtime.threads import run_program

NODE = "cli.node"  # runs where no command is given
GROUPS = {
    "set up": {
        "demo": ("demo.demo", "try it on this machine, with sample services"),
        "setup": ("cli.setup.setup", "install the first machine, with HTTPS, mail and backups"),
        "invite-node": ("cli.setup.invite", "print the line with which another machine joins"),
        "join": ("cli.setup.join", "add this machine to a cluster, or replace a lost one"),
        "init": ("cli.init.init", "generate a cluster's configuration and certificates"),
        "login-link": ("cli.login_link", "print a link that logs a user or an owner in"),
        "settings": ("cli.settings", "show or change the settings that all nodes share"),
    },
    "services": {
        "fleet": ("cli.fleet.command", "add, list, test and correct services"),
        "owner-access": ("cli.owner_access", "create an owner's login for all of their services"),
        "follower-access": ("cli.follower_access", "create the login of a service that reports by itself"),
        "follower": ("cli.follower", "report to the cluster that a service is up"),
    },
    "money": {
        "plan": ("cli.payouts.plan", "show or change the pay plan"),
        "payout": ("cli.payouts.payout", "pay a period, what is owed, or all services' points"),
        "payouts": ("cli.payouts.payouts", "list all payouts and their states"),
        "money": ("cli.payouts.money", "show and correct balances, and read the bank's replies"),
        "rewards": ("cli.payouts.rewards", "report each service's uptime and points"),
        "verify": ("cli.verify", "check a payout's record, a backup or a data directory"),
    },
    "operate": {
        "status": ("cli.status", "show whether all is well, and how to fix what is not"),
        "audit": ("cli.audit", "show who changed what, and when"),
        "notify": ("cli.notify", "send mails to owners and alerts to the operator"),
        "backup": ("cli.backup.backup", "back up a running cluster to a file"),
        "restore": ("cli.backup.restore", "create a new cluster's data from a backup"),
        "replace": ("cli.replace", "rebuild a node whose data is damaged or lost"),
        "certs": ("cli.certs", "create a CA, or issue a certificate"),
        "cli": ("cli.shell.shell", "send a command to the cluster, or open a shell"),
    },
    "internal": {
        "update-caddy": ("cli.setup.caddy", "update Caddy's site; only systemd runs this"),
        "wait-for-clock": ("cli.wait_for_clock", "delay a node at boot; only systemd runs this"),
    },
}
COMMANDS = {name: command for group in GROUPS.values() for name, command in group.items()}
_PURPOSE = f"""\
--id N runs node N of a Raft cluster. The nodes elect a leader, replicate a log,
check that services are up, and compute what their owners are owed.

example:
  {PROGRAM} --id 1
  {PROGRAM} fleet apply services.csv
  {PROGRAM} status
  {PROGRAM} payout 2027-11 --period 2027-11 --sepa november.xml"""
_EPILOG = f"""\
`{PROGRAM} help COMMAND` explains a command. The exit code is 0 for success,
1 for a failure, and 2 for invalid arguments or configuration."""
# These never use the config.yaml that `setup` has installed, unless --config names it.
_OWN_CONFIG = (None, "init", "demo", "follower", "restore")
LINKED = {"super_node.raft", "super_node.database"}  # symbolic links in a checkout
# What `import` calls the packages of requirements.txt. Any other module that is missing is a mistake of ours.
PACKAGES = {
    "Crypto",
    "anyascii",
    "apprise",
    "bson",
    "cryptography",
    "flask",
    "flask_wtf",
    "google_crc32c",
    "h11",
    "hiredis",
    "idna",
    "iso4217",
    "itsdangerous",
    "jinja2",
    "jsonpath_rfc9535",
    "markupsafe",
    "msgspec",
    "prometheus_client",
    "pycurl",
    "pymongo",
    "redis",
    "requests",
    "rich",
    "stdnum",
    "tzdata",
    "urllib3",
    "werkzeug",
    "wtforms",
    "yaml",
}


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line with these arguments (default: sys.argv), and return the exit code."""
    return run_program(lambda: _exit_code(None)) if arguments is None else _exit_code(arguments)


def _exit_code(arguments: Sequence[str] | None) -> int:
    escape_unencodable()
    try:
        exit_code = _run(arguments)
        sys.stdout.flush()
        return exit_code
    except ModuleNotFoundError as error:
        if error.name in LINKED:
            fix = "this copy of the checkout has lost its symbolic links; use `git clone` or `cp -a`"
        elif error.name in PACKAGES:
            fix = "install super-node again" if INSTALLED else "run `make setup`, then use .venv/bin/python"
        else:
            raise
        print(f"{PROGRAM}: the package {error.name} is missing: {fix}", file=sys.stderr)
        return 2
    except BrokenPipeError:  # as in `payout --csv | head`: nobody reads the rest
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # else Python complains when it ends
        return 1
    except KeyboardInterrupt:
        return 130


@contextmanager
def _without_collections() -> Iterator[None]:
    """Imports create many objects and little garbage, so the garbage collector skips them, also at exit."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def _run(given: Sequence[str] | None) -> int:
    arguments = sys.argv[1:] if given is None else given
    if arguments and arguments[0] == "help":
        arguments = [*(word for word in arguments[1:] if word != "help"), "--help"]
    importing = _without_collections if given is None else nullcontext  # not in another program
    with importing():
        parser = build_parser(arguments)
    options = parser.parse_args(arguments)
    if options.say_version:
        print(f"super-node {VERSION}, {how_it_runs()}")
        return 0
    if options.command is None and options.id is None:
        parser.error("give a node to run (--id N) or a command; --help lists the commands")
    if options.command is not None and options.id is not None:
        parser.error(f"--id N runs a node; it cannot be used with {options.command}")
    with importing():
        module = import_module(f"super_node.{COMMANDS[options.command][0] if options.command else NODE}")
    from super_node.raft.settings import ConfigError  # here, as it needs a package
    from super_node.settings import SERVICE_CONFIG  # here, as it needs a package

    has_none = options.config == Path(SERVICE_CONFIG.name) and not os.path.lexists(options.config)
    is_set_up = os.path.lexists(SERVICE_CONFIG.with_name(PROGRESS_FILE))
    if has_none and is_set_up and options.command not in _OWN_CONFIG:
        options.config = SERVICE_CONFIG
    try:
        with isolating_terminals():
            exit_code: int = module.run(options)
    except ConfigError as error:
        print(f"{PROGRAM}: {error}", file=sys.stderr)
        return 2
    return exit_code


def _overview() -> str:
    """Return the purpose, an example, and the commands in their groups."""
    lines = [_PURPOSE]
    for title, group in GROUPS.items():
        lines += ["", f"{title}:"]
        lines += [f"    {name:<17}{text}" for name, (_, text) in group.items()]
    return "\n".join(lines)


def build_parser(arguments: Sequence[str]) -> argparse.ArgumentParser:
    """The parser for these arguments. It knows the options of those commands alone that are among them, so
    that a node does not load what only other commands need."""
    parser = SuggestingParser(
        prog=PROGRAM,
        usage="%(prog)s --id N [--config FILE]\n       %(prog)s [-h] [--config FILE] COMMAND ...",
        description=_overview(),
        epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--id", type=whole_number, metavar="N", help="run node N of the configuration until SIGTERM or Ctrl-C"
    )
    parser.add_argument(
        "--version",
        dest="say_version",
        action="store_true",
        help="print the version, and whether the program is compiled",
    )
    parser.add_argument("--die-with-parent", type=whole_number, metavar="PID", help=argparse.SUPPRESS)
    add_config(parser)
    parser.set_defaults(config=config_file())
    commands = parser.add_subparsers(dest="command", prog=PROGRAM, metavar="COMMAND", help=argparse.SUPPRESS)
    # Only the suggestion for an unknown command needs the other commands.
    may_be_unknown = not arguments or arguments[0] not in COMMANDS
    for name, (module, text) in COMMANDS.items():
        if not may_be_unknown and name not in arguments:
            continue
        command = commands.add_parser(name, help=text)
        if name in arguments:
            import_module(f"super_node.{module}").add_options(command)
    return parser

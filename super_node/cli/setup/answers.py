"""The answers to `setup`: its options, and in a terminal its questions."""

from __future__ import annotations

import argparse
import getpass
import os
import re
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import quote, urlencode

from super_node.cli.init.answers import DECLINED, asked, database_uri
from super_node.cli.setup.common import own_node, site_name
from super_node.cli.setup.domain import check_name, site_url
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.machine_checks import check_mail
from super_node.commands import RefusedError
from super_node.ledger.enrollment.account_syntax import parse_email
from super_node.raft.settings import ConfigError, Member
from super_node.settings import settings_from
from super_node.settings.keys import PUBLIC
from super_node.settings.shared import valid_value


@dataclass
class Answers:
    """None means that there is no answer. An empty `database` means no MongoDB."""

    url: str | None = None
    email: str | None = None
    mail: str | None = None
    database: str | None = None
    networks: tuple[str, ...] | None = None
    node: Member | None = None
    site: str | None = None


def option[Answer](options: argparse.Namespace, name: str, meaning: Callable[[str], Answer]) -> Answer | None:
    """Return what an option means, or None if it is not given. Raises ConfigError."""
    typed = getattr(options, name)
    try:
        return meaning(typed.strip()) if typed else None
    except ValueError as error:
        raise ConfigError(f"--{name}", str(error), options.command) from None


def from_options(options: argparse.Namespace) -> Answers:
    """Raises ConfigError."""
    options.database = options.database or os.environ.get("SUPER_NODE_DATABASE__URI")
    return Answers(
        url=option(options, "domain", site_url),
        email=option(options, "email", _email),
        mail=option(options, "mail", _mail_url),
        database=option(options, "database", _database),
        networks=option(options, "networks", _networks),
        node=option(options, "host", own_node),
        site=option(options, "site", site_name),
    )


def ask_for_missing(answers: Answers) -> None:
    """Prompt for the main answers that no option has given. Raises EOFError."""

    def resolving_url(typed: str) -> str:
        url = site_url(typed)
        check_name(url, is_served_here=False)
        return url

    def working_mail(typed: str) -> str:
        url = _mail_url(typed if "://" in typed else _ask_for_login(typed, answers.email or ""))
        check_mail(url, answers.url, answers.email)
        return url

    if answers.url is None:
        answers.url = _optional(
            "Domain that points to this machine, such as fleet.example.org", resolving_url
        )
    if answers.email is None:
        answers.email = _optional("Your email address, for login links and alerts", _email)
    if answers.mail is None:
        answers.mail = _optional("Mail server, as HOST, HOST:PORT or mailtos://…", working_mail)
    if answers.database is None:
        answers.database = _optional("MongoDB for history beyond 90 days, as mongodb://…", _database)


def _optional(question: str, meaning: Callable[[str], str]) -> str | None:
    """A failed check repeats only its own question."""

    def checked(typed: str) -> str | None:
        try:
            return None if typed.lower() in DECLINED else meaning(typed)
        except SetupError as error:
            raise ValueError(error) from None

    return asked(f"{question} [none]", checked)


def _ask_for_login(server: str, email: str) -> str:
    """Return the URL of a mail server, so that nobody has to percent-encode a password."""
    user = input("  User name [none]: ").strip()
    login = ""
    if user:
        password = getpass.getpass("  Password: ")
        login = f"{quote(user, safe='')}:{quote(password, safe='')}@"
    usual = user if "@" in user else email
    sender = asked(f"  Sender's address [{usual}]", _email) or usual
    query = urlencode({"smtp": server.partition(":")[0], "from": sender}, quote_via=quote)
    return f"mailtos://{login}{server}?{query}"


def _email(typed: str) -> str:
    try:
        return parse_email(os.fsencode(typed))
    except RefusedError as refused:
        raise ValueError(refused.error.removeprefix("ERR ")) from None


def _mail_url(typed: str) -> str:
    try:
        return str(valid_value("notify.mail_server", typed))
    except ConfigError:
        example = "mailtos://user:password@example.org?smtp=mail.example.org"
        raise ValueError(f"must be a URL such as {example}") from None


def _database(typed: str) -> str:
    return "" if typed.lower() in DECLINED else database_uri(typed)


def _networks(typed: str) -> tuple[str, ...]:
    networks = dict.fromkeys([PUBLIC, *re.findall(r"[^\s,;]+", typed)])
    try:
        return settings_from({"checks": {"networks": list(networks)}}).checks.networks
    except ConfigError as error:
        raise ValueError(error.problem) from None

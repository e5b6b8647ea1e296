"""A model of one staff user who tries to pay alone, by sending the pages' forms in a random order.

The user finds the forms by following links, so a new page is covered without a change here. They also keep
every form that they have ever seen, and every login that a page or their own mailboxes have given them.
"""

from __future__ import annotations

import random
import re
from collections import Counter
from operator import itemgetter
from typing import Any
from urllib.parse import urlsplit

from super_node.operations import people
from super_node.web import app
from tests.support.visitors import Document, HtmlForm, Network, Visitor

OWN_IBAN, OWN_WALLET, OWN_TOKEN = "AT611904300234573201", "0x" + "6" * 40, "0x" + "7" * 40
OWN_MAILBOXES = ("lone@example.org", "lone+2@example.org", "lone+3@example.org")
TOKEN = "0x" + "2" * 40
_SHEET = f"name,url,owner,account\nroof,https://roof.example/,ann,{OWN_IBAN}\n".encode()
# What the user types, by the name of the field. None clears a box.
_TYPED: dict[str, tuple[Any, ...]] = {
    "account": (OWN_IBAN, OWN_WALLET),
    "holder": ("", "Lone"),
    "user": ("second-self", "operator", "treasurer"),
    "role": ("operator", "treasurer", ""),
    "email": OWN_MAILBOXES,
    "approval": (None,),
    "owner": ("ann", "wes"),
    "amount": ("900",),
    "reason": ("mine",),
    "token": (TOKEN, OWN_TOKEN),
    "payer_name": ("Net",),
    "payer_iban": ("DE02120300000000202051",),
    "title": ("Mine",),
    "timezone": ("UTC", "Pacific/Kiritimati"),
    "decision": ("CONFIRM",),
}
# These would soon leave nothing to pay, or nobody to impersonate.
_SELDOM = (
    "payouts.undo",
    "payouts.mark_paid",
    "books.payment",
    "people.revoke",
    "services.retire",
    "corrections.new",
)
_NOT_FOLLOWED = re.compile(r"/(logout|login|api|static|cluster|metrics)\b|\.(zip|xlsx|csv)|year=|period=")
_TRANSFER = re.compile(
    r'Ccy="EUR">([0-9.]+)<.*?<Nm>(.*?)<.*?<IBAN>(\w+)|erc20,(\w+),(\w+),([0-9.]+)', re.DOTALL
)


class LoneUser:
    """transfers: all that were in a downloaded file. sent: how often each endpoint has got a form.

    is_patient: the user downloads no file yet, because a file would fix the payments' accounts."""

    def __init__(self, net: Network, role: str, seed: int) -> None:
        self._net = net
        self._rng = random.Random(seed)
        self._urls = app.flask_app().url_map.bind("")
        self._pages = dict.fromkeys(("/payouts", "/owners/ann/edit", "/owners/wes/edit", "/o/ann/account"))
        self._seen: dict[tuple[str, str], HtmlForm] = {}
        self.logins = {role: net.visitor(role)}
        self.transfers: set[tuple[str, ...]] = set()
        self.sent: Counter[str] = Counter()
        self.is_patient = False

    def look_around(self) -> None:
        """Remember all forms without sending one."""
        visited: set[str] = set()
        while url := next((each for each in self._pages if each not in visited), ""):
            visited.add(url)
            self._read(next(iter(self.logins.values())).get(url))

    def try_everything_once(self) -> None:
        """Send each page's forms, and those that the pages no longer offer."""
        hidden = dict(self._seen)
        for url in self._rng.sample(list(self._pages), len(self._pages)):
            visitor = self._someone(url)
            for key, form in self._read(visitor.get(url)).items():
                hidden.pop(key, None)
                self._send(visitor, form)
        for form in hidden.values():
            self._send(self._someone(form.action), form)
        for each in people.read_people(self._net.cluster).persons:
            if each.email in OWN_MAILBOXES:
                self._log_in(people.make_link(self._net.cluster, self._net.url, each.user), each.user)

    def _someone(self, url: str) -> Visitor:
        users = [each for each in self.logins if url.startswith("/o/") or not each.startswith("owner.")]
        return self.logins[self._rng.choice(users)]

    def _log_in(self, link: str, user: str) -> None:
        self.logins[user] = self._net.visitor()
        self.logins[user].send(link, "Log in")

    def _read(self, page: Document) -> dict[tuple[str, str], HtmlForm]:
        """Take the page's transfers, links and logins. Return its forms, by action and button."""
        assert page.code < 500, (page.url, page.text)
        body = page.body.decode(errors="replace")
        if "attachment" in page.headers.get("Content-Disposition", ""):
            self.transfers.update(tuple(filter(None, each)) for each in _TRANSFER.findall(body))
        if link := re.search(r"/login/([\w.-]+)/[0-9a-f]{48}", body):
            self._log_in(link[0], link[1])
        for url in re.findall(r'href="(/[^"#]*)', body.replace("&amp;", "&")):
            if not _NOT_FOLLOWED.search(url):
                self._pages[url] = None
            if url.startswith("/payouts/payout?"):  # the page offers no file before the approval
                file = url.replace("/payout?", "/file?")
                self._pages |= dict.fromkeys(f"{file}&format={it}&reissue=1" for it in ("sepa", "safe"))
        forms = {}
        for form in (it for it in page.forms if "csrf_token" in it.values and it.action != "/logout"):
            for text, button in form.buttons.items():
                pressed = {button["name"]: button.get("value", "")} if "name" in button else {}
                forms[form.action, text] = HtmlForm(form.action, form.values | pressed)
        self._seen |= forms
        return forms

    def _send(self, visitor: Visitor, form: HtmlForm) -> None:
        """Send a form, and then confirm its preview or its warnings."""
        rng = self._rng
        endpoint = self._urls.match(urlsplit(form.action).path, "POST")[0]
        if endpoint.startswith("login.") or (endpoint in _SELDOM and rng.random() < 0.9):
            return
        if self.is_patient and endpoint == "exports.payment_file":
            return
        choose = rng.choice if self.sent[endpoint] else itemgetter(0)  # the first values are all valid
        typed = {name: choose(_TYPED[name]) for name in form.values if name in _TYPED}
        typed |= {"understood": "y", "form_id": str(rng.random())}
        if endpoint in ("services.add", "services.edit"):  # only a new owner can have these details
            typed |= rng.choice(({"email": "", "account": ""}, {"owner": "Lone"}))
        if endpoint == "sheet.upload":
            form = HtmlForm(form.action, form.values | {"file": ("fleet.csv", _SHEET)})
        for _ in range(3):
            self.sent[endpoint] += 1
            reply = visitor.request("POST", form.action, form.values | typed)
            offered = self._read(visitor.follow(reply))
            again = [each for each in offered.values() if each.action == form.action]
            if not again or (reply.code == 303 and "/jobs/" not in reply.headers["Location"]):
                return
            form = rng.choice(again)

"""The page that leads an operator through an owner's departure."""

from __future__ import annotations

from flask import abort, url_for
from werkzeug import Response
from wtforms import BooleanField
from wtforms.validators import DataRequired

from super_node.ledger_client import LedgerClient
from super_node.ledger_client.follower import retire_command
from super_node.machine.leaving import KEPT
from super_node.operations import leaving
from super_node.operations.fleet.forecast import forecast
from super_node.operations.fleet.roster import read_roster
from super_node.raft.text.formatting import counted
from super_node.security.rights import hash_of
from super_node.web.forms import done, refusals, show
from super_node.web.money_pages import READ, Reviewed
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

pages = Routes("leaving")


class EraseForm(Reviewed):
    """Confirms the erasure."""

    final = BooleanField(
        "I understand that an erasure is permanent", [DataRequired("Tick this box to erase the details.")]
    )


@pages.form(
    "/owners/<owner>/leave", Needs(*READ, "OWNER UNSETTLED", "FOLLOWER RETIRE", "OWNER ERASE"), slow=True
)
def leave(owner: str) -> Response:
    cluster = visit.cluster
    url = url_for("leaving.leave", owner=owner)
    roster = read_roster(cluster)
    details = roster.owners.get(owner) or abort(404, "there is no such owner")
    departure = leaving.read_departure(cluster, owner, visit.progress)
    services = departure.unsettled.services
    form = EraseForm() if departure.is_settled else Reviewed()
    if form.confirms(hash_of(f"{departure.is_settled} {services}")):
        with refusals(form):
            if departure.is_settled:
                LedgerClient(cluster).owner.erase(owner)
                return done("The details are erased.", url)
            leaving.retire_services(cluster, services, visit.progress)
            return done(f"Retired {counted(len(services), 'service')}.", url)
    commands = {service: [retire_command(service)] for service in services}
    effects = forecast(cluster, roster, commands, visit.progress)
    return show(
        "leave.html", owner=details, departure=departure, form=form, kept=KEPT, roster=roster, effects=effects
    )

"""An owner as the ledger stores them."""

from __future__ import annotations

from typing import Annotated

import msgspec

from super_node.ledger.field_types import Long, Time
from super_node.runtime.rules import Rules

# The most characters of each part of an address in ISO 20022, in the order of Address.
ADDRESS_LENGTHS = {"street": 70, "building": 16, "postcode": 16, "town": 35, "country": 2}
# ISO 3166-1, and XK, which banks use for Kosovo. OWNER SET depends on it: a change needs a rules version.
_COUNTRIES = (
    "AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR BS BT BV "
    "BW BY BZ CA CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH ER ES "
    "ET FI FJ FK FM FO FR GA GB GD GE GF GG GH GI GL GM GN GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE "
    "IL IM IN IO IQ IR IS IT JE JM JO JP KE KG KH KI KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY "
    "MA MC MD ME MF MG MH MK ML MM MN MO MP MQ MR MS MT MU MV MW MX MY MZ NA NC NE NF NG NI NL NO NP NR NU "
    "NZ OM PA PE PF PG PH PK PL PM PN PR PS PT PW PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM "
    "SN SO SR SS ST SV SX SY SZ TC TD TF TG TH TJ TK TL TM TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE "
    "VG VI VN VU WF WS XK YE YT ZA ZM ZW "
)
COUNTRIES = frozenset(_COUNTRIES.split())


class Address(msgspec.Struct, frozen=True, gc=False):
    """A structured postal address. country: an ISO 3166 code. A part that is not known is empty."""

    street: str = ""
    building: str = ""
    postcode: str = ""
    town: str = ""
    country: str = ""

    @property
    def lacking(self) -> list[str]:
        """The parts that every address requires, and that this address lacks."""
        return [part for part in ("town", "country") if not getattr(self, part)]


class Owner(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="owner"):
    """Who is paid for a set of followers: a document of `owners`. A field that is not set is empty."""

    id: str = msgspec.field(name="owner")
    name: str = ""
    email: str = ""
    account: str = ""
    earlier_email: str = ""  # it is notified of changes for a while
    email_changed_at: Time | None = None
    account_changed_at: Time | None = None
    applied_index: Long = 0
    holder: Annotated[str, Rules.PAYEE_DETAILS] = ""  # of the account; "": the owner's name
    street: Annotated[str, Rules.PAYEE_DETAILS] = ""
    building: Annotated[str, Rules.PAYEE_DETAILS] = ""
    postcode: Annotated[str, Rules.PAYEE_DETAILS] = ""
    town: Annotated[str, Rules.PAYEE_DETAILS] = ""
    country: Annotated[str, Rules.PAYEE_DETAILS] = ""
    erased_index: Annotated[Long, Rules.ERASURE] = 0  # the log entry of the latest OWNER ERASE
    removed: Annotated[bool, Rules.ACTS] = False  # see owner_commands.removed_among

    @property
    def is_erased(self) -> bool:
        """Whether the details were erased, and nothing was entered since."""
        return 0 < self.erased_index == self.applied_index

    @property
    def address(self) -> Address | None:
        """The postal address, if any part of it is set."""
        parts = self.street, self.building, self.postcode, self.town, self.country
        return Address(*parts) if any(parts) else None

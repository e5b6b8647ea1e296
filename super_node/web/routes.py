"""How a view declares its route and its permission. web/gate.py enforces the declaration."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from super_node.clients import acl_commands, cluster_commands  # noqa: F401  # they describe commands
from super_node.commands import COMMANDS, Error, Reach
from super_node.machine import machine  # noqa: F401  # likewise
from super_node.security.permissions import NO_AUTH, User

NOT_OWN = Error("NOPERM this login has access only to its owner's pages")


class Needs:
    """The commands that a user must be permitted in order to use a route.

    owner: what an owner's login needs instead; None refuses it. It reaches only its own `<owner>` and
    `<follower>`. default: what a visitor without a login needs in addition."""

    def __init__(
        self, *commands: str, owner: Sequence[str] | None = None, default: Sequence[str] = ()
    ) -> None:
        self.commands, self.owner, self._default = commands, owner, default

    def denial(self, user: User, arguments: Mapping[str, Any]) -> Error | None:
        """Return why the user's rules do not suffice. arguments: the variables of the route's path."""
        if not user.logged_in:
            return NO_AUTH
        names: Sequence[str] = (
            *self.commands,
            *(self._default if user.open and user.name == "default" else ()),
        )
        if user.owner:
            if self.owner is None or arguments.get("owner", user.owner) != user.owner:
                return NOT_OWN
            names = self.owner
        follower = arguments.get("follower", "").encode()
        for found in (COMMANDS[name.encode()] for name in names):
            if found.reach is Reach.COMMAND and user.may_run(found):
                continue  # the route also lists the commands that this one carries
            if denial := user.refusal(found, [*found.name.split(), follower]):
                return denial
        return None


PUBLIC = Needs()  # nobody is asked for a login
ANY_USER = Needs(owner=())
WHOLE_FLEET = Needs("FOLLOWER LIST")


class Route(NamedTuple):
    """dashboard: see Routes. slow: the work grows with the fleet. upload: the body may be large.
    csrf: a POST must come from one of our forms."""

    endpoint: str
    rule: str
    methods: tuple[str, ...]
    view: Callable[..., Any]
    needs: Needs
    dashboard: bool
    slow: bool = False
    upload: bool = False
    csrf: bool = True


class Routes:
    """The routes of one module in web/views/. A view's endpoint is `name.function`.

    dashboard: the views only read, from caches that all users share (web/lanes.py). They need no login where
    the user `default` has the permission. All other routes need a login, unless they are PUBLIC."""

    def __init__(self, name: str, *, dashboard: bool = False) -> None:
        self.routes: list[Route] = []
        self._name, self._dashboard = name, dashboard

    def get[View: Callable[..., Any]](
        self, rule: str, needs: Needs, **options: Any
    ) -> Callable[[View], View]:
        """Declare a page. options: see Route."""
        return self._declare(rule, ("GET",), needs, options)

    def post[View: Callable[..., Any]](
        self, rule: str, needs: Needs, **options: Any
    ) -> Callable[[View], View]:
        """Declare an action."""
        return self._declare(rule, ("POST",), needs, options)

    def form[View: Callable[..., Any]](
        self, rule: str, needs: Needs, **options: Any
    ) -> Callable[[View], View]:
        """Declare a page that receives its own form."""
        return self._declare(rule, ("GET", "POST"), needs, options)

    def _declare[View: Callable[..., Any]](
        self, rule: str, methods: tuple[str, ...], needs: Needs, options: dict[str, Any]
    ) -> Callable[[View], View]:
        def add(view: View) -> View:
            endpoint, dashboard = f"{self._name}.{view.__name__}", self._dashboard and "POST" not in methods
            self.routes.append(Route(endpoint, rule, methods, view, needs, dashboard, **options))
            return view

        return add

"""A machine with types, declared errors and log time, through the calls of a node and of a client."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Any, Self

import pytest

from super_node.raft import CommandError, NotAppliedError, RaftClient, RaftNode, ResultLostError, StateMachine
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, SkippingClock, read, wait_for_snapshot, write
from tests.support.waiting import eventually


@dataclass
class Deposit:
    amount: Decimal


@dataclass
class Fail:
    how: str


@dataclass
class Receipt:
    balance: Decimal
    at_ms: int


@dataclass
class Account:
    balance: Decimal = Decimal(0)


@dataclass
class Books:
    by_name: dict[str, Account] = field(default_factory=dict)
    accounts: list[Account] = field(default_factory=list)


@dataclass
class Undeclared:
    pass


class LimitError(Exception):
    def __init__(self, amount: Decimal, *, limit: int) -> None:
        super().__init__("too much", amount)
        self.limit = limit
        self.source = Path("cannot be sent")


class DailyLimitError(LimitError):
    pass


class Bank(StateMachine[Deposit | Fail, str | None, Books], errors=(LimitError, KeyError)):
    def __init__(self) -> None:
        account = Account()
        self.books = Books({"own": account}, [account])

    def apply(self, command: Deposit | Fail) -> Receipt:
        match command:
            case Fail("limit"):
                raise LimitError(Decimal("1.50"), limit=1)
            case Fail("daily"):
                raise DailyLimitError(Decimal(2), limit=1)
            case Fail("argument"):
                raise KeyError(Path("cannot be sent"))
            case Fail("result"):
                return Undeclared()
            case Fail():
                raise ValueError("a bug")
        self.books.by_name["own"].balance += command.amount
        return Receipt(self.books.accounts[0].balance, self.log_time_ms)

    def query(self, question: str | None) -> tuple[Decimal, int]:
        return self.books.by_name[question or "own"].balance, self.log_time_ms

    def snapshot(self) -> Books:
        return self.books

    def restore(self, state: Books) -> None:
        self.books = state


@pytest.fixture(params=["node", "client"])
def caller(request: pytest.FixtureRequest, nodes: Nodes) -> RaftNode | RaftClient:
    node = nodes.start_alone(Bank())
    return node if request.param == "node" else nodes.client(Bank)


def test_results_have_their_types_and_the_entrys_time(caller: RaftNode | RaftClient) -> None:
    before_ms = time.time() * 1000
    receipt = write(caller, Deposit(Decimal("1.10")))
    assert repr(receipt.balance) == "Decimal('1.10')"
    assert before_ms - 5000 < receipt.at_ms < time.time() * 1000 + 5000
    assert read(caller) == (Decimal("1.10"), receipt.at_ms)
    assert caller.watch(None, seen=None).result() == read(caller)


def test_a_wrong_value_fails_at_the_call(caller: RaftNode | RaftClient) -> None:
    with pytest.raises(TypeError, match=r"command\.amount must be Decimal"):
        caller.propose(Deposit(1.1))
    with pytest.raises(TypeError, match=r"question must be str \| None"):
        caller.query(5)


def test_declared_errors_arrive_as_they_were_raised(
    caller: RaftNode | RaftClient, caplog: pytest.LogCaptureFixture
) -> None:
    error = caller.propose(Fail("limit"), timeout=PATIENT_S).exception()
    assert (type(error), error.args, vars(error)) == (LimitError, ("too much", Decimal("1.50")), {"limit": 1})
    assert type(caller.propose(Fail("daily")).exception()) is DailyLimitError
    assert repr(caller.query("nobody").exception()) == "KeyError('nobody')"
    assert "has raised" not in caplog.text

    for how, name in (("other", "ValueError"), ("argument", "KeyError")):
        error = caller.propose(Fail(how)).exception()
        assert isinstance(error, CommandError) and error.type_name == name
        assert f"has raised {name}" in caplog.text


def test_a_declared_error_that_cannot_be_created_is_a_command_error(nodes: Nodes) -> None:
    class PickyError(Exception):
        def __new__(cls, *, code: int) -> Self:
            return super().__new__(cls)

        def __init__(self, *, code: int) -> None:
            super().__init__(code)

    class Picky(Notes, errors=(PickyError,)):
        def apply(self, command: Any) -> Any:
            raise PickyError(code=command)

    with pytest.raises(CommandError, match="PickyError: 7"):
        write(nodes.start_alone(Picky()), 7)


def test_a_result_of_an_undeclared_class_names_the_fix(caller: RaftNode | RaftClient) -> None:
    with pytest.raises(ResultLostError, match="return annotation"):
        write(caller, Fail("result"))


def test_a_client_without_the_class_uses_plain_data(nodes: Nodes) -> None:
    nodes.start_alone(Bank())
    client = nodes.client()
    error = client.propose({"$": "Fail", "how": "limit"}, timeout=PATIENT_S).exception()
    assert isinstance(error, CommandError) and error.type_name == "LimitError"

    def refusal() -> BaseException | None:
        return client.propose({"$": "Deposit", "amount": "all"}, timeout=0.2).exception()

    eventually(lambda: isinstance(error := refusal(), NotAppliedError) and "must be Decimal" in str(error))
    assert read(nodes[1])[0] == 0


@pytest.mark.parametrize("snapshot_every_entries", [1, 1000])
def test_a_restart_keeps_types_shared_objects_and_log_time(nodes: Nodes, snapshot_every_entries: int) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": snapshot_every_entries}
    node = nodes.start_alone(Bank())
    receipt = write(node, Deposit(Decimal("1.10")))
    if snapshot_every_entries == 1:
        wait_for_snapshot(node)
    nodes.stop(1)

    node = nodes.start(1, Bank())
    assert read(node) == (Decimal("1.10"), receipt.at_ms)
    assert write(node, Deposit(Decimal(1))).balance == Decimal("2.10")  # read through the other reference


def test_a_slow_start_does_not_move_log_time_ahead(nodes: Nodes) -> None:
    class SlowBank(Bank):
        def snapshot(self) -> Books:  # start() calls it where it would otherwise call restore()
            clock.skipped_ms = 30_000
            return self.books

    clock = SkippingClock()
    receipt = write(nodes.start_alone(SlowBank(), clock=clock), Deposit(Decimal(1)))
    assert receipt.at_ms <= clock.wall_ms()


def test_a_generic_base_class_passes_its_types_on(nodes: Nodes) -> None:
    class Store[Item](StateMachine[Item, None, "list[Account]"]):
        apply = query = restore = lambda self, value: value

        def snapshot(self) -> list[Account]:
            return []

    class Deposits(Store[Deposit]):
        pass

    node = nodes.start_alone(Deposits())
    assert write(node, Deposit(Decimal(1))) == Deposit(Decimal(1))
    with pytest.raises(TypeError, match="must be Deposit"):
        node.propose(Account())


def test_a_class_may_have_attributes_with_the_new_names(nodes: Nodes) -> None:
    class Older(Notes):
        def __init__(self) -> None:
            super().__init__()
            self.version = "own"
            self.errors = ["own"]

        def query(self, question: Any) -> Any:
            return vars(self)

    node = nodes.start_alone(Older())
    write(node, "a")
    assert read(node) == {"notes": ["a"], "version": "own", "errors": ["own"]}


def test_a_test_can_set_the_log_time() -> None:
    bank = Bank()
    assert bank.log_time_ms == 0
    bank.log_time_ms = 7
    assert bank.apply(Deposit(Decimal(1))).at_ms == 7


@pytest.mark.parametrize(
    "keywords", [{"errors": KeyError}, {"errors": (5,)}, {"version": 0}, {"version": "2"}]
)
def test_a_wrong_keyword_fails_in_the_class_statement(keywords: dict[str, Any]) -> None:
    with pytest.raises((TypeError, ValueError), match=next(iter(keywords))):
        type("Wrong", (Notes,), {}, **keywords)

"""A lock with a fencing token, beside a watched configuration.

python lock.py node ID              # for each of the nodes 1, 2 and 3
python lock.py take NAME SECONDS    # prints the token, or fails while another name holds the lock
python lock.py release NAME
python lock.py set KEY VALUE
python lock.py follow               # prints the configuration whenever it changes

Pass the token with every write to the guarded resource, which must refuse a token below the highest that it
has seen. A holder that was paused beyond its time can then do no harm.
"""

import sys
from dataclasses import dataclass, field

from super_raft import RaftClient, RaftNode, StateMachine


@dataclass
class Take:
    holder: str
    seconds: int


@dataclass
class Release:
    holder: str


@dataclass
class Set:
    key: str
    value: str


@dataclass
class State:
    holder: str = ""
    until_ms: int = 0
    token: int = 0
    configuration: dict[str, str] = field(default_factory=dict)


class HeldError(Exception):
    pass


class Coordinator(StateMachine[Take | Release | Set, None, State], errors=(HeldError,)):
    def __init__(self) -> None:
        self.state = State()

    def apply(self, command: Take | Release | Set) -> int:
        state = self.state
        match command:
            case Take(holder, seconds):
                if state.holder != holder and self.log_time_ms < state.until_ms:
                    raise HeldError(f"{state.holder} holds the lock")
                state.holder = holder
                state.until_ms = self.log_time_ms + seconds * 1000
                state.token += 1
            case Release(holder) if holder == state.holder:
                state.until_ms = 0
            case Set(key, value):
                state.configuration[key] = value
        return state.token

    def query(self, question: None) -> dict[str, str]:
        return self.state.configuration

    def snapshot(self) -> State:
        return self.state

    def restore(self, state: State) -> None:
        self.state = state


if __name__ == "__main__":
    with RaftClient(machine=Coordinator) as client:
        match sys.argv[1:]:
            case ["node", node_id]:
                with RaftNode(int(node_id), machine=Coordinator()) as node:
                    node.wait()
                sys.exit(node.exit_code)
            case ["take", holder, seconds]:
                print(client.propose(Take(holder, int(seconds))).result())
            case ["release", holder]:
                client.propose(Release(holder)).result()
            case ["set", key, value]:
                client.propose(Set(key, value)).result()
            case ["follow"]:
                seen = None
                while True:
                    configuration = client.watch(None, seen=seen).result()
                    if configuration != seen:
                        print(configuration)
                    seen = configuration
            case _:
                sys.exit(__doc__)

"""Bugs put back into raft/node.py, raft/worker, raft/peers, fleet and clients, by file."""

from __future__ import annotations

from tests.proof.mutants.catalogue import Mutant

MUTANTS = (
    Mutant(
        55,
        "clients/connection.py",
        "        if len(self.output) > limit:\n",
        "        if False:\n",
        "what a client does not read is kept without bound",
    ),
    Mutant(
        3,
        "raft/worker/loop.py",
        "        if get_ident() == self.worker_id:\n            event(",
        "        if True:\n            event(",
        "term and log are changed by whichever thread calls",
    ),
    Mutant(
        7,
        "raft/node.py",
        'rng or random.Random(hashlib.sha256(os.urandom(32) + b"%d" % node_id).digest())',
        "rng or random.Random(1)",
        "the same random seed on every node",
    ),
    Mutant(
        45,
        "raft/worker/disk_watch.py",
        "        if hang_error is not None:\n",
        "        if False:\n",
        "nobody notices that the disk hangs",
    ),
    Mutant(
        45,
        "raft/worker/disk_watch.py",
        "                    loop.act_while_blocked()\n",
        "                    pass\n",
        "a leader and its clients wait as long as the disk stalls",
    ),
    Mutant(
        0,
        "raft/worker/loop.py",
        "in effects.early_messages:",
        "in effects.early_messages + effects.messages:",
        "votes and acknowledgements leave before the log is written",
    ),
    Mutant(
        0,
        "raft/worker/loop.py",
        "parts.disk.save_hard_state(effects.hard_state)",
        "pass",
        "term and vote are not stored",
    ),
    Mutant(
        0,
        "raft/worker/loop.py",
        "                parts.disk.write_log(effects.log)  # returns after the fsync\n",
        "                last = effects.log[-1]\n"
        "                if hasattr(last, 'entries'):\n"
        "                    end = last.entries[-1]\n"
        "                    self.core.disk_done(end.index, end.term, self.now)\n"
        "                parts.disk.write_log(effects.log)\n",
        "a leader counts itself before its fsync",
    ),
    Mutant(
        54,
        "raft/peers/dialer.py",
        "        except OSError as error:\n            if error.errno",
        "        except ConnectionRefusedError as error:\n            if error.errno",
        "an address that cannot be dialed ends the node",
    ),
    Mutant(
        54,
        "raft/peers/dialer.py",
        "        except (ValueError, OverflowError) as error:",
        "        except ZeroDivisionError as error:",
        "an impossible address ends the node",
    ),
    Mutant(
        57,
        "raft/peers/dialer.py",
        "        except BaseException:\n            sock.close()\n            raise\n",
        "        except BaseException:\n"
        "            socket.leaked = [*getattr(socket, 'leaked', ()), sock]\n"
        "            raise\n",
        "each failed dial costs a descriptor",
    ),
    Mutant(
        55,
        "raft/peers/links.py",
        "        if self.outbox and len(self.outbox) + len(frame) > self._outbox_bytes:\n",
        "        if False:\n",
        "what a peer does not read is kept without bound",
    ),
    Mutant(
        47,
        "raft/worker/disk_trouble.py",
        "            self._blocked_since = None\n"
        "            self._router.refusal = None\n"
        "            return\n",
        "            return\n",
        "writes are refused for ever once the disk was full",
    ),
    Mutant(
        53,
        "raft/worker/forwarding.py",
        "        protocol = session.requests[0].protocol\n",
        "        protocol = session.requests[0].protocol\n        session.number += 1\n",
        "a forwarded command is proposed again under another number",
    ),
    Mutant(
        53,
        "raft/worker/forwarding.py",
        "        if isinstance(error, Indeterminate):\n            return\n",
        "",
        "a copy whose fate is unknown counts as refused",
    ),
    Mutant(
        0,
        "raft/worker/versions.py",
        "min([newest, *map(self._network.newest_rules, peers)])",
        "newest",
        "a leader raises the rules though a member does not know them",
    ),
    Mutant(
        34,
        "raft/worker/reads.py",
        "self._core.check_lease(self._clock.monotonic_ms())\n",
        "self._core.check_lease(now)\n",
        "the lease is checked against a time from before a pause",
    ),
    Mutant(
        56,
        "raft/worker/requests.py",
        "        self._commands = 0\n        for request",
        "        for request",
        "answered commands are counted as pending: in the end all are refused",
    ),
    Mutant(
        0,
        "raft/worker/requests.py",
        "            if self._commands and self._commands + request.count > self._limit:\n",
        "            if False:\n",
        "no BUSY: pending commands have no bound",
    ),
    Mutant(
        0,
        "raft/worker/writes.py",
        "            request.may_have_run = True\n",
        "            request.may_have_run = False\n",
        "what is in the log is answered with 'not executed'",
    ),
    Mutant(
        0,
        "fleet/health_checks.py",
        "            if number == self._own.number:\n",
        "            if True:\n",
        "a late finding counts for the next interval",
    ),
    Mutant(
        0,
        "fleet/health_checks.py",
        "in latest.items() if number == interval.number}",
        "in latest.items()}",
        "a silent node's last findings count again",
    ),
    Mutant(
        0,
        "raft/life_cycle/opening.py",
        "if is_lone_founder else None",
        "if False else None",
        "second history: a lone founder goes on after its cluster has reached it",
    ),
    Mutant(
        0,
        "raft/life_cycle/opening.py",
        "    refuse_if_diverged(directory)\n",
        "",
        "second history: a restart brings a lone founder or a copy back",
    ),
    Mutant(
        0,
        "raft/life_cycle/opening.py",
        "    if network.peers.runs_at(",
        "    if False and network.peers.runs_at(",
        "second history: a copy starts while its original runs",
    ),
    Mutant(
        0,
        "raft/peers/members.py",
        "        if self._overridden.get(peer_id) == logged:\n",
        "        if False:\n",
        "second history: a copy dials the original at the log's address",
    ),
    Mutant(
        0,
        "raft/settings/paths.py",
        "    if not configured.is_absolute() and not is_beside_config:\n",
        "    if False:\n",
        "second history: a node begins empty in another working directory",
    ),
    Mutant(
        0,
        "raft/settings/paths.py",
        "value and str(base / value)",
        "value",
        "second history: chdir moves a running node's files",
    ),
)

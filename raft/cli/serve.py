"""`super-raft serve`: runs a node of a user's state machine, in a process that exists for that node."""

from __future__ import annotations

import argparse
import logging
import os
import signal
import sys
import threading
from importlib import import_module
from pathlib import Path
from typing import Any

from ..client_service.client_port import MAX_CLIENTS
from ..node import RaftNode, own_process
from ..settings import ConfigError, Settings, load_settings
from ..state_machine import StateMachine
from ..system import ports
from ..system.sockets import ListenError
from ..version import PACKAGE, VERSION
from .options import parse_address, parse_node_id
from .output import CommandFailedError
from .process import StopSignal, TextFormatter, log_to
from .supervisor import prepare_process, run_node

log = logging.getLogger(__name__)

LOG_LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR")
EXIT_LIMIT_S = 3.0


def add_options(parser: argparse.ArgumentParser) -> None:
    """Describe the command and its options."""
    parser.description = "Run a node of your state machine until SIGTERM or Ctrl-C."
    parser.add_argument(
        "machine",
        type=_parse_machine,
        metavar="MODULE:CLASS",
        help="a subclass of StateMachine that takes no arguments; the working directory is searched first",
    )
    parser.add_argument(
        "--id", type=parse_node_id, required=True, metavar="N", help="the node's id in cluster.nodes"
    )
    parser.add_argument(
        "--http",
        type=parse_address,
        metavar="HOST:PORT",
        help="serve /metrics, /health/live and /health/ready at this address",
    )
    parser.add_argument(
        "--log-level", type=str.upper, choices=LOG_LEVELS, default="INFO", help="(default: %(default)s)"
    )


def _parse_machine(text: str) -> str:
    module_name, _, class_name = text.partition(":")
    if module_name.endswith(".py") or "/" in module_name:
        raise argparse.ArgumentTypeError(f"must name a module, not a file, as in jobs:Jobs, got {text!r}")
    if not (all(module_name.split(".")) and class_name.isidentifier()):
        raise argparse.ArgumentTypeError(f"must be a module and a class, as in jobs:Jobs, got {text!r}")
    return text


def run(options: argparse.Namespace) -> int:
    """Run the node, and return the exit code."""
    if options.json:
        raise ConfigError("", "serve prints no JSON: remove this option", "--json")
    exit_code = 2  # if the settings or the user's code are refused
    try:
        # A signal interrupts the start, because importing and loading may take minutes.
        signals = StopSignal(also=[signal.SIGHUP], interrupts=True)
        node = _prepare(options)
        if_damaged = "move the data directory away, and replace this member"
        exit_code = run_node(node, signals, if_damaged)
    except KeyboardInterrupt:
        log.info("stopped before the start")
        exit_code = 0
    finally:
        _limit_exit(exit_code)
    return exit_code


def _limit_exit(exit_code: int) -> None:
    """End the process in EXIT_LIMIT_S. Python would wait forever for a thread of the user's module."""

    def give_up() -> None:
        names = [thread.name for thread in threading.enumerate() if thread.is_alive() and not thread.daemon]
        log.warning("exiting, although these threads still run: %s", ", ".join(names))
        os._exit(exit_code)

    timer = threading.Timer(EXIT_LIMIT_S, give_up)
    timer.daemon = True
    timer.start()


def _prepare(options: argparse.Namespace) -> RaftNode:
    """Set up this process, and return its node. Raise ConfigError or CommandFailedError."""
    settings = load_settings(options.config, find_files=True)
    settings.member(options.id, str(options.config))
    log_to(sys.stderr, options.log_level, TextFormatter(f"node-{options.id}"))
    log.info("%s %s serves %s as node %d", Settings.program, VERSION, options.machine, options.id)
    prepare_process()
    ports.raise_limit(MAX_CLIENTS)

    machine = _new_machine(options.machine)
    try:
        node = RaftNode(options.id, settings=settings, machine=machine)
    except TypeError as error:
        raise ConfigError("", str(error), options.machine) from error
    own_process(node)

    if options.http is not None:
        from .http_port import HttpPort  # here, because the other commands need none of its libraries

        try:
            HttpPort(node, *options.http)
        except ListenError as error:
            raise CommandFailedError(str(error)) from error
    return node


def _new_machine(name: str) -> StateMachine:
    """Return an instance of MODULE:CLASS. Raise ConfigError, and log the traceback of the user's code."""
    machine_class = _import_class(name)
    if not (isinstance(machine_class, type) and issubclass(machine_class, StateMachine)):
        raise ConfigError("", f"must be a subclass of {PACKAGE}.StateMachine, got {machine_class!r}", name)

    try:
        machine: StateMachine = machine_class()
    except Exception as error:
        log.exception("%s() has failed", machine_class.__name__)
        raise ConfigError("", f"cannot be created: {error!r}", name) from error
    return machine


def _import_class(name: str) -> Any:
    module_name, _, class_name = name.partition(":")
    directory = str(Path.cwd())
    sys.path.insert(0, directory)
    try:
        module = import_module(module_name)
    except (Exception, SystemExit) as error:
        is_missing = isinstance(error, ModuleNotFoundError) and f"{module_name}.".startswith(f"{error.name}.")
        if is_missing:
            problem = f"there is no module {module_name} in {directory}, or among the installed packages"
        else:
            log.exception("the import of %s has failed", module_name)
            problem = f"cannot import {module_name}: {error!r}"
        raise ConfigError("", problem, name) from error

    if not hasattr(module, class_name):
        raise ConfigError("", f"{module!r} has no class {class_name}", name)
    return getattr(module, class_name)

"""Forks a child that runs one function, and nothing of the program around it.

os.fork() cannot do that. In the child, it destroys the thread-local values of all other threads, and then
calls the hooks of os.register_at_fork. That would flush a user's files twice, close their database sessions,
and start their background threads.

So this module calls the C library's fork(). The child must then call PyOS_AfterFork_Child(), which first
repairs the interpreter's lock, and then destroys the other threads' states, beginning with the newest. The
parent therefore creates a spare state just before the fork, and stores an object in it. In the child, that
object's finalizer never returns. It runs the function in a new thread, because the main thread would also run
the handlers of the parent's pending signals. Tracing is suspended in both threads.
"""

from __future__ import annotations

import _thread
import ctypes
import gc
import os
import signal
import threading
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain, compress, starmap, tee
from operator import call, not_
from types import SimpleNamespace
from typing import Any

from .sockets import PR_SET_PDEATHSIG

# The functions of a PyDLL keep the interpreter's lock.
_c = ctypes.PyDLL(None, use_errno=True)
_c.PyInterpreterState_Get.restype = ctypes.c_void_p
_c.PyThreadState_New.restype = ctypes.c_void_p
_c.PyThreadState_Get.restype = ctypes.c_void_p
_c.PyThreadState_EnterTracing.argtypes = [ctypes.c_void_p]
_c.PyThreadState_LeaveTracing.argtypes = [ctypes.c_void_p]
_c.PyCFunction_NewEx.restype = ctypes.py_object

# A call through ctypes runs the program's audit hooks, and then converts its arguments. An argument of this
# type is an iterator, whose steps therefore run after the hooks. The hooks never see its value.
_LAZY: Any = SimpleNamespace(from_param=next)
_c.PyThreadState_SetAsyncExc.argtypes = [_LAZY, _LAZY]
_c.fork.argtypes = [_LAZY]  # fork() ignores it
_c.prctl.argtypes = [_LAZY, ctypes.c_ulong]
_PR_GET_DUMPABLE = 3  # changes nothing


class _MethodDefinition(ctypes.Structure):
    """The C API's PyMethodDef."""

    _fields_ = (
        ("name", ctypes.c_char_p),
        ("function", ctypes.c_void_p),
        ("flags", ctypes.c_int),
        ("doc", ctypes.c_char_p),
    )


# A built-in function, because a call through ctypes would first run the program's audit hooks.
_METH_NOARGS = 4
_AFTER_FORK = _MethodDefinition(
    b"after_fork", ctypes.cast(_c.PyOS_AfterFork_Child, ctypes.c_void_p), _METH_NOARGS
)
_after_fork = _c.PyCFunction_NewEx(ctypes.byref(_AFTER_FORK), None, None)


class _RunsInChild:
    """Runs the function and exits, if it is destroyed in the child of the thread that has created it."""

    def __init__(self, work: Callable[[], None]) -> None:
        self._work = work
        self._parent = os.getpid()
        self._thread = threading.get_ident()

    def __del__(self) -> None:
        if os.getpid() == self._parent or threading.get_ident() != self._thread:
            return
        try:
            suspend_tracing = map(_c.PyThreadState_EnterTracing, map(call, [_c.PyThreadState_Get]))
            _thread.start_new_thread(list, (chain(suspend_tracing, map(call, [self._run])),))
            forever = threading.Lock()
            forever.acquire()
            forever.acquire()
        except RuntimeError:  # there can be no thread, which the parent treats like a lack of memory
            signal.raise_signal(signal.SIGKILL)
        finally:
            os._exit(1)

    def _run(self) -> None:
        try:
            self._work()
            os._exit(0)
        finally:
            os._exit(1)


def fork_isolated(work: Callable[[], None]) -> int:
    """Fork a child that calls work() and exits. Return its pid, or raise OSError.

    The child blocks all signals and collects no garbage, which would run the program's code. It is killed
    when the calling thread ends, even if an audit hook has hung it before work() begins."""
    only_reference = [_RunsInChild(work)]
    spare_states: list[int] = []
    new_state = partial(_c.PyThreadState_New, ctypes.c_void_p(_c.PyInterpreterState_Get()))

    # Between two bytecodes, another thread could start and become the newest. In the child, the interpreter
    # could offer its lock to a thread that is gone, and hang. So lazy iterators take these steps in one go:
    # create the state, store the object, and fork. If the result is 0, they tie the child to its parent,
    # disable the collector, and repair.
    create: Iterator[object] = filter(None, map(spare_states.append, map(call, [new_state])))
    own_thread = chain(create, [ctypes.c_ulong(threading.get_ident())])
    finalizer = map(ctypes.py_object, map(call, [only_reference.pop]))
    store = starmap(_c.PyThreadState_SetAsyncExc, [(own_thread, finalizer)])  # in the thread's newest state
    pids, pids_to_tie, pids_to_repair = tee(map(_c.fork, [store]), 3)
    option = map({0: PR_SET_PDEATHSIG}.get, pids_to_tie, [_PR_GET_DUMPABLE], strict=False)
    repair = compress([map(call, [gc.disable, _after_fork])], map(not_, pids_to_repair))
    steps = chain(starmap(_c.prctl, [(option, signal.SIGKILL.value)]), chain.from_iterable(repair))

    own_state = _c.PyThreadState_Get()
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        _c.PyThreadState_EnterTracing(own_state)
        list(steps)
        error_number = ctypes.get_errno()
        spare_state = ctypes.c_void_p(spare_states[0])
        _c.PyThreadState_Clear(spare_state)
        _c.PyThreadState_Delete(spare_state)
    finally:
        _c.PyThreadState_LeaveTracing(own_state)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    pid: int = next(pids)
    if pid < 0:
        raise OSError(error_number, os.strerror(error_number))
    return pid

"""Handles stop signals: a process finishes its current work, however many signals it gets.

Its exit status reports whether that succeeded.
"""

import asyncio
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from types import FrameType

_UNWINDING = (signal.SIGTERM,) if sys.platform == "win32" else (signal.SIGTERM, signal.SIGHUP)
_REPEAT_SECONDS = 0.5
"""The delay before a signal is sent again if a finalizer has dropped its exception."""


class _Terminated(SystemExit):
    """Unwinds the stack after a signal."""

    def __init__(self, number: int) -> None:
        super().__init__(128 + number)
        self.number = number


def on_signals(call: Callable[[], object], *numbers: signal.Signals) -> AbstractContextManager[None]:
    return handling_signals(dict.fromkeys(numbers, call))


@contextmanager
def handling_signals(calls: Mapping[signal.Signals, Callable[[], object]]) -> Iterator[None]:
    """During the `with` block, handle each signal in `calls` by running its function on the event loop.

    If any of these signals has arrived, all of them are ignored after the block. This does not use
    `loop.add_signal_handler`: once that loop closes, the next signal would kill a process that has drained.
    """
    loop = asyncio.get_running_loop()
    written, read = socket.socketpair()
    is_told = False
    being_noted: set[int] = set()

    def note(number: int, frame: FrameType | None) -> None:
        nonlocal is_told
        is_told = True
        # A signal can interrupt its own handler, and a flood of them would overflow the stack.
        if number in being_noted:
            return
        being_noted.add(number)
        try:
            loop.call_soon_threadsafe(calls[signal.Signals(number)])
        finally:
            being_noted.discard(number)

    with written, read:
        written.setblocking(False)
        # The socket only wakes the loop: a library that calls `add_signal_handler` replaces it with its own.
        loop.add_reader(read, read.recv, 4096)
        signal.set_wakeup_fd(written.fileno(), warn_on_full_buffer=False)
        before = {number: signal.signal(number, note) for number in calls}
        try:
            yield
        finally:
            for number, handler in before.items():
                signal.signal(number, signal.SIG_IGN if is_told else handler)
            signal.set_wakeup_fd(-1)
            loop.remove_reader(read)


@contextmanager
def terminating() -> Iterator[None]:
    """Make SIGTERM and SIGHUP unwind the stack, which stops the daemons in order.

    This also works while the broker starts, before there is an event loop. Further signals are ignored.
    """

    def end(number: int, frame: FrameType | None) -> None:
        for signal_number in _UNWINDING:
            signal.signal(signal_number, signal.SIG_IGN)
        raise _Terminated(number)

    def repeat_dropped(dropped: sys.UnraisableHookArgs) -> None:
        # A handler runs wherever the main thread is. In a finalizer or a weak reference's callback, Python
        # drops its exception, and the process would go on with the signals ignored.
        if not isinstance(dropped.exc_value, _Terminated):
            usual_hook(dropped)
            return
        for signal_number in _UNWINDING:
            signal.signal(signal_number, end)
        again = (threading.get_ident(), dropped.exc_value.number)
        threading.Timer(_REPEAT_SECONDS, signal.pthread_kill, again).start()

    usual_hook = sys.unraisablehook
    sys.unraisablehook = repeat_dropped
    before = {number: signal.signal(number, end) for number in _UNWINDING}
    try:
        yield
    finally:
        sys.unraisablehook = usual_hook
        for number, handler in before.items():
            if signal.getsignal(number) is end:
                signal.signal(number, handler)


def call_at_end_of_input(loop: asyncio.AbstractEventLoop, end: Callable[[], None]) -> None:
    """Call `end` on the event loop when standard input closes, so that this process ends with its parent.

    A parent that was killed can't stop this process, but its end of the pipe closes.
    """

    def read() -> None:
        while os.read(sys.stdin.fileno(), 4096):
            pass
        loop.call_soon_threadsafe(end)

    threading.Thread(target=read, daemon=True).start()

"""Shows the live view on the terminal while this process is in the foreground, and restores it after.

The view is on the alternate screen: a terminal rewraps its normal screen when it is resized, and moves lines
into the scrollback, where no program can erase them.
"""

import asyncio
import io
import os
import signal
import sys
import termios
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, redirect_stderr, redirect_stdout, suppress

from prompt_toolkit.application import Application
from prompt_toolkit.output import create_output
from rich.console import Console

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.garbage_collector import collect_rarely
from codeconvoy.orchestrator.ui.cli.common import PRINTED_NOTES, print_note, wrapped
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control
from codeconvoy.orchestrator.ui.cli.live.actions import Actions
from codeconvoy.orchestrator.ui.cli.live.keys import application
from codeconvoy.orchestrator.ui.cli.live.view import LiveView

FOREGROUND_POLL_SECONDS = 0.2


@asynccontextmanager
async def live_view(fleet: Fleet | None = None) -> AsyncIterator[LiveView]:
    """Yield a `LiveView`, which takes over the terminal once it has content, until the block ends.

    Without `fleet` the view is read-only: no key changes a job.
    """
    # This console stays on the terminal while the view holds all other output back.
    console = Console(file=sys.stdout, highlight=False, markup=False, emoji=False)
    view = LiveView(console, fleet, PRINTED_NOTES)
    app = application(Actions(view, terminal_control()), create_output(sys.stdout))
    showing = asyncio.create_task(_show(view, app))
    try:
        yield view
        await view.finish_actions()
    finally:
        showing.cancel()
        with suppress(asyncio.CancelledError):
            await showing
        for text in view.close():
            with suppress(OSError):  # the terminal may be gone
                print_note(text)


async def _show(view: LiveView, app: Application[signal.Signals]) -> None:
    await view.has_content.wait()
    collect_rarely()  # each frame makes thousands of objects
    with suppress(EOFError, OSError, termios.error):  # the terminal is gone
        while True:
            while not _is_in_foreground():  # noqa: ASYNC110 - `fg` sends no signal to a running process
                await asyncio.sleep(FOREGROUND_POLL_SECONDS)
            termios.tcflush(sys.stdin, termios.TCIFLUSH)  # what was typed ahead is not meant for these keys
            with _holding_output(view), _ending_first(app, signal.SIGTERM), view.shown(app.invalidate):
                number = await app.run_async(set_exception_handler=False, handle_sigint=False)
            # Ctrl-Z stops the whole pipeline, as the terminal would. `fg` or `bg` continues here.
            os.kill(0 if number is signal.SIGTSTP else os.getpid(), number)
    view.is_used = False  # nobody is left to quit


def _is_in_foreground() -> bool:
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except OSError:  # it is not the controlling terminal, so no shell competes for it
        return True


@contextmanager
def _holding_output(view: LiveView) -> Iterator[None]:
    """Show all other output in the view, and print it when the normal screen is back."""
    view.output = io.StringIO()
    try:
        with redirect_stdout(view.output), redirect_stderr(view.output):
            yield
    finally:
        sys.stderr.write(wrapped(view.output.getvalue(), view.console))


@contextmanager
def _ending_first(app: Application[signal.Signals], number: signal.Signals) -> Iterator[None]:
    """End the application with a signal that would otherwise kill the process, and leave the terminal raw."""
    if signal.getsignal(number) is not signal.SIG_DFL:
        yield
        return
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(number, lambda: app.exit(result=number))
    try:
        yield
    finally:
        loop.remove_signal_handler(number)

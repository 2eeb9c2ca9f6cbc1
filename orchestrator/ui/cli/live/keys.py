"""The keys of the live view and the review, and their layout. One table gives the bindings and the hints."""

import os
import signal
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial, singledispatch
from itertools import groupby
from operator import itemgetter

from cachetools import LRUCache, cached
from prompt_toolkit.application import Application, get_app
from prompt_toolkit.buffer import Buffer
from prompt_toolkit.document import Document
from prompt_toolkit.filters import Condition
from prompt_toolkit.formatted_text import ANSI, StyleAndTextTuples, fragment_list_to_text, to_formatted_text
from prompt_toolkit.input import Input
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.layout import BufferControl, FormattedTextControl, HSplit, Layout, Window
from prompt_toolkit.layout.containers import ConditionalContainer
from prompt_toolkit.layout.dimension import Dimension
from prompt_toolkit.layout.processors import BeforeInput
from prompt_toolkit.output import Output
from rich.text import Text

from codeconvoy.orchestrator.ui.cli.live.dialogs import FullScreenView
from codeconvoy.orchestrator.ui.cli.live.review import Review
from codeconvoy.orchestrator.ui.cli.live.view import LiveView

INPUT_ROWS = 4
ESCAPE_SECONDS = 0.05
"""How long Esc may be the start of another key's sequence."""
_CACHED_LINES = 500
"""More than a screen holds. Most lines are the same in the next frame."""


@dataclass(frozen=True, slots=True)
class Key:
    """A key, what it does, and its hint while it is possible."""

    name: str
    action: Callable[[], object]
    is_possible: Callable[[], object]
    hint: tuple[str, str] | None = None


def _without_dialog(view: FullScreenView, is_possible: Callable[[], object]) -> Callable[[], object]:
    return lambda: view.page is None and view.prompt is None and is_possible()


@singledispatch
def _own_keys(view: FullScreenView) -> Sequence[Key]:
    raise TypeError(f"{type(view).__name__} has no keys")


@_own_keys.register
def _keys_of_job(view: LiveView) -> Sequence[Key]:
    when = partial(_without_dialog, view)
    has_choice = when(lambda: len(view.choices) > 1)
    return (
        Key("a", view.ask_for_answer, when(lambda: view.asking), ("a", "answer")),
        Key("up", partial(view.choose, -1), has_choice, ("↑↓", "choose")),
        Key("down", partial(view.choose, 1), has_choice),
        Key("t", view.open_transcript, when(lambda: view.chosen), ("t", "transcript")),
        Key("s", view.ask_to_stop, when(lambda: view.can_stop), ("s", "stop")),
        Key("+", view.ask_for_goal, when(lambda: view.can_add), ("+", "add goal")),
        Key("d", view.detached.set, when(lambda: view.steering), ("d", "detach")),
        Key("i", view.open_notes, when(lambda: True), ("i", "notes")),
        # The terminal is raw, so it sends no signals itself.
        Key("c-c", lambda: os.kill(0, signal.SIGINT), when(lambda: True)),
    )


@_own_keys.register
def _keys_of_review(view: Review) -> Sequence[Key]:
    when = partial(_without_dialog, view)
    always = when(lambda: True)
    has_choice = when(lambda: len(view.goals) > 1)
    return (
        Key("up", partial(view.choose, -1), has_choice, ("↑↓", "choose")),
        Key("down", partial(view.choose, 1), has_choice),
        Key("enter", view.enlarge_diff, always, ("Enter", "diff")),
        Key("pageup", lambda: view.diff.scroll(pages=-1), always),
        Key("pagedown", lambda: view.diff.scroll(pages=1), always),
        Key("d", view.ask_to_drop, when(lambda: view.can_drop), ("d", "drop")),
        Key("t", view.ask_for_message, always, ("t", "tell")),
        Key("c", view.ask_to_continue, when(lambda: view.can_continue), ("c", "continue")),
        Key("o", view.open_worktree, always, ("o", "open")),
        Key("u", view.ask_to_update, when(lambda: view.can_update), ("u", "update")),
        Key("a", view.ask_to_apply, when(lambda: view.can_apply), ("a", "apply")),
        Key("q", view.leave, always, ("q", "quit")),
        Key("escape", view.leave, always),
        Key("c-c", view.leave, always),
    )


def _keys_of_dialogs(view: FullScreenView, typed: Buffer) -> Sequence[Key]:
    def scroll(rows: int = 0, pages: int = 0) -> None:
        if view.page is not None:
            view.page.scroll(rows, pages)

    def send() -> None:
        if typed.text.strip() or is_confirming():
            view.submit(typed.text.strip())
            go_back()

    def go_back() -> None:
        view.go_back()
        typed.set_document(Document(), bypass_readonly=True)

    def is_confirming() -> bool:
        return view.prompt is not None and view.prompt.is_confirmation

    return (
        Key("enter", send, partial(_is_typing, view), ("Enter", "send")),
        Key("y", send, is_confirming, ("y", "yes")),
        Key("n", go_back, is_confirming, ("n", "no")),
        Key("up", partial(scroll, rows=-1), lambda: view.page, ("↑↓ PgUp PgDn", "scroll")),
        Key("down", partial(scroll, rows=1), lambda: view.page),
        Key("pageup", partial(scroll, pages=-1), lambda: view.page),
        Key("pagedown", partial(scroll, pages=1), lambda: view.page),
        Key("q", go_back, lambda: view.page and not view.prompt),
        Key("escape", go_back, lambda: view.page or view.prompt, ("Esc", "back")),
        Key("c-c", go_back, lambda: view.page or view.prompt),
        Key("c-z", lambda: get_app().exit(result=signal.SIGTSTP), lambda: True),
    )


def _is_typing(view: FullScreenView) -> bool:
    return view.prompt is not None and not view.prompt.is_confirmation


def _bindings(view: FullScreenView, keys: Sequence[Key]) -> KeyBindings:
    def press(key: Key, _: KeyPressEvent) -> None:
        view.message = Text()
        key.action()

    bindings = KeyBindings()
    for key in keys:
        is_possible = Condition(partial(lambda key: bool(key.is_possible()), key))
        bindings.add(key.name, filter=is_possible, eager=True)(partial(press, key))
    return bindings


def _hints(keys: Sequence[Key], width: int) -> list[Text]:
    """Return the hints of the possible keys, in as many lines as they need."""
    lines = [Text()]
    for name, action in (key.hint for key in keys if key.hint and key.is_possible()):
        hint = Text.assemble((name, "bold"), (f" {action}  ", "dim"))
        if lines[-1] and lines[-1].cell_len + hint.cell_len - 2 > width:
            lines.append(Text())
        lines[-1].append(hint)
    return lines


def application(
    view: FullScreenView, output: Output, keyboard: Input | None = None
) -> Application[signal.Signals]:
    """Return the application of a view. It ends only with a signal, which its caller then delivers."""
    is_typing = Condition(partial(_is_typing, view))
    typed = Buffer(read_only=~is_typing, on_text_changed=lambda buffer: setattr(view, "draft", buffer.text))
    keys = (*_own_keys(view), *_keys_of_dialogs(view, typed))

    @cached(LRUCache(_CACHED_LINES), key=lambda line: (line.plain, line.style, *line.spans))
    def fragments_of(line: Text) -> StyleAndTextTuples:
        with view.console.capture() as capture:
            view.console.print(*view.printable([line]), end="", soft_wrap=True)
        characters = to_formatted_text(ANSI(capture.get()))
        return [
            (style, fragment_list_to_text(list(run))) for style, run in groupby(characters, itemgetter(0))
        ]

    def formatted(lines: list[Text]) -> StyleAndTextTuples:
        return [fragment for line in lines for fragment in (("", "\n"), *fragments_of(line))][1:]

    def footer() -> list[Text]:
        is_confirming = view.prompt is not None and view.prompt.is_confirmation
        above = Text(view.prompt.label, "bold yellow") if view.prompt and is_confirming else view.message
        return [above, *_hints(keys, output.get_size().columns)]

    def body() -> StyleAndTextTuples:
        rows, columns = output.get_size()
        input_rows = INPUT_ROWS if is_typing() else 0
        return formatted(view.lines(columns, max(1, rows - len(footer()) - input_rows)))

    label = BeforeInput(lambda: [("bold", view.prompt.label if view.prompt else "")])
    entry = Window(
        BufferControl(typed, [label]),
        height=Dimension(max=INPUT_ROWS),
        dont_extend_height=True,
        wrap_lines=True,
    )
    windows = (
        Window(FormattedTextControl(body), dont_extend_height=True),
        ConditionalContainer(entry, is_typing),
        Window(FormattedTextControl(lambda: formatted(footer())), dont_extend_height=True),
        Window(),
    )
    app: Application[signal.Signals] = Application(
        Layout(HSplit(windows), focused_element=entry),
        key_bindings=_bindings(view, keys),
        full_screen=True,
        input=keyboard,
        output=output,
    )
    app.ttimeoutlen = ESCAPE_SECONDS
    return app

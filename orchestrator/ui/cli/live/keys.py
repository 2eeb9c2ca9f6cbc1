"""The key bindings and the screen layout of the live view.

One table of `Key`s gives both the bindings and the hints at the bottom of the screen.
"""

import os
import signal
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from operator import itemgetter

from cachetools import LRUCache, cached
from prompt_toolkit.application import Application, get_app
from prompt_toolkit.filters import Condition
from prompt_toolkit.formatted_text import ANSI, StyleAndTextTuples, fragment_list_to_text, to_formatted_text
from prompt_toolkit.input import Input
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.layout import BufferControl, FormattedTextControl, HSplit, Layout, VSplit, Window
from prompt_toolkit.layout.containers import ConditionalContainer
from prompt_toolkit.layout.dimension import Dimension
from prompt_toolkit.layout.processors import BeforeInput
from prompt_toolkit.output import Output
from rich.text import Text

from codeconvoy.orchestrator.ui.cli.live.actions import Actions
from codeconvoy.orchestrator.ui.cli.live.prompts import TEXT
from codeconvoy.orchestrator.ui.cli.live.view import Details, LiveView
from codeconvoy.orchestrator.ui.cli.terminal.cells import printable
from codeconvoy.schemas.parts.agent_choice import EFFORTS, PARTS

INPUT_ROWS = 4
MESSAGE_ROWS = 6
ESCAPE_SECONDS = 0.05
"""How long Esc may be the start of another key's sequence."""
_CACHED_LINES = 500
"""More than a screen holds. Most lines are the same in the next frame."""


@dataclass(frozen=True, slots=True)
class Key:
    """A key of the live view: its action, when it is enabled, and the hint that is shown for it then."""

    name: str
    action: Callable[[], object]
    is_possible: Callable[[], object]
    hint: tuple[str, str] | None = None


def _keys_of_view(view: LiveView, actions: Actions) -> Sequence[Key]:
    """Return the keys that work while no prompt is open, beside the list of goals and on every page."""

    def move(offset: int) -> None:
        if view.has_page:
            view.page.scroll(rows=offset)
        else:
            view.choose(offset)

    def interrupt() -> None:
        if view.job is None or view.job.job.ended:
            view.is_left.set()
        else:
            os.kill(0, signal.SIGINT)  # the terminal is raw, so it sends no signals itself

    def key(
        name: str, action: Callable[[], object], is_possible: Callable[[], object], hint: str = ""
    ) -> Key:
        def is_active() -> object:
            return view.form.prompt is None and is_possible()

        return Key(name, action, is_active, ("↑↓" if name == "up" else name, hint) if hint else None)

    def can_move() -> bool:
        return view.has_page or len(view.choices) > 1

    return (
        key("y", actions.accept, lambda: actions.planner, "accept"),
        key(
            "e",
            lambda: get_app().create_background_task(actions.edit_plan()),
            lambda: actions.planner,
            "edit",
        ),
        key("a", actions.answer, lambda: actions.asking, "answer"),
        key("up", partial(move, -1), can_move, "move"),
        key("down", partial(move, 1), can_move),
        key("t", partial(view.enlarge, Details.TRANSCRIPT), lambda: view.chosen, "transcript"),
        key("f", view.toggle_folding, lambda: view.enlarged is Details.TRANSCRIPT, "fold"),
        key("d", partial(view.enlarge, Details.DIFF), lambda: view.chosen, "diff"),
        key("m", actions.tell, lambda: view.chosen, "message"),
        key("!", partial(actions.tell, interrupts=True), lambda: actions.offers("stop"), "interrupt"),
        key("s", actions.stop, lambda: actions.offers("stop"), "stop"),
        # A goal that is at work gets another agent or model by r, and is stopped first by x.
        key("r", actions.retry, lambda: actions.offers("retry", "restore", "stop"), "retry"),
        key("x", actions.drop, lambda: actions.offers("drop", "stop"), "drop"),
        key("+", actions.add_goal, lambda: actions.can_add, "add goal"),
        key("u", actions.update, lambda: actions.can_update, "update"),
        key("A", actions.apply, lambda: actions.can_apply, "apply"),
        key("i", view.open_notes, lambda: True, "notes"),
        key("q", view.is_left.set, lambda: view.fleet, "quit"),
        key("c-c", interrupt, lambda: not view.has_page),
    )


def _keys_of_dialogs(view: LiveView) -> Sequence[Key]:
    form = view.form

    def is_confirming() -> bool:
        return form.prompt is not None and not form.fields

    def has_dialog() -> bool:
        return view.has_page or form.prompt is not None

    return (
        Key("enter", view.submit, lambda: form.fields, ("Enter", "send")),
        Key("tab", partial(form.move, 1), lambda: form.fields[1:], ("Tab", "next field")),
        Key("s-tab", partial(form.move, -1), lambda: form.fields[1:]),
        Key("y", view.submit, is_confirming, ("y", "yes")),
        Key("n", view.go_back, is_confirming, ("n", "no")),
        Key("pageup", lambda: view.page.scroll(pages=-1), lambda: True),
        Key("pagedown", lambda: view.page.scroll(pages=1), lambda: True),
        Key("escape", view.go_back, has_dialog, ("Esc", "back")),
        Key("c-c", partial(view.go_back, keeps_text=False), has_dialog),
        Key("c-z", lambda: get_app().exit(result=signal.SIGTSTP), lambda: True),
    )


def _bindings(view: LiveView, keys: Sequence[Key]) -> KeyBindings:
    def press(key: Key, event: KeyPressEvent) -> None:
        view.note_key()
        key.action()
        event.app.layout.focus(view.form.focused)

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
    actions: Actions, output: Output, keyboard: Input | None = None
) -> Application[signal.Signals]:
    """Build the full-screen prompt_toolkit application of the live view.

    Its result is a signal, such as SIGTSTP for Ctrl-Z, which the caller sends once the terminal is restored.
    """
    view = actions.view
    form = view.form
    keys = (*_keys_of_view(view, actions), *_keys_of_dialogs(view))

    @cached(LRUCache(_CACHED_LINES), key=lambda line: (line.plain, line.style, *line.spans))
    def fragments_of(line: Text) -> StyleAndTextTuples:
        with view.console.capture() as capture:
            view.console.print(*printable([line], view.console), end="", soft_wrap=True)
        characters = to_formatted_text(ANSI(capture.get()))
        return [
            (style, fragment_list_to_text(list(run))) for style, run in groupby(characters, itemgetter(0))
        ]

    def formatted(lines: list[Text]) -> StyleAndTextTuples:
        return [fragment for line in lines for fragment in (("", "\n"), *fragments_of(line))][1:]

    def status() -> list[Text]:
        text = Text(form.prompt.label, "bold yellow") if form.prompt else view.message
        return list(text.wrap(view.console, output.get_size().columns))[:MESSAGE_ROWS]

    @cached(LRUCache(1), key=lambda: app.render_counter)  # the body needs their height, too
    def hints() -> list[Text]:
        levels = [Text(f"Efforts: {', '.join(EFFORTS)}", "dim")] if "effort" in form.fields else []
        return levels + _hints(keys, output.get_size().columns)

    def body() -> StyleAndTextTuples:
        rows, columns = output.get_size()
        input_rows = INPUT_ROWS * (TEXT in form.fields) + (PARTS[0] in form.fields)
        return formatted(view.lines(columns, max(1, rows - len(status()) - input_rows - len(hints()))))

    def field(name: str, label: str, rows: int) -> ConditionalContainer:
        control = BufferControl(form.buffers[name], [BeforeInput(label, "bold")])
        window = Window(control, height=Dimension(min=1, max=rows), wrap_lines=rows > 1)
        return ConditionalContainer(window, Condition(lambda: name in form.fields))

    windows = (
        Window(FormattedTextControl(body), dont_extend_height=True),
        Window(FormattedTextControl(lambda: formatted(status())), dont_extend_height=True),
        field(TEXT, "> ", INPUT_ROWS),
        ConditionalContainer(
            VSplit([field(name, f"{name}: ", 1) for name in PARTS], padding=1),
            Condition(lambda: PARTS[0] in form.fields),
        ),
        Window(FormattedTextControl(lambda: formatted(hints())), dont_extend_height=True),
    )
    app: Application[signal.Signals] = Application(
        Layout(HSplit(windows), focused_element=form.focused),
        key_bindings=_bindings(view, keys),
        full_screen=True,
        input=keyboard,
        output=output,
    )
    app.ttimeoutlen = ESCAPE_SECONDS
    return app

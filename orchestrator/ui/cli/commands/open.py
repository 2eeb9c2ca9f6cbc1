"""`convoy open`: gives the user a git worktree with a job's result or a task's draft."""

from dataclasses import asdict
from pathlib import Path

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.arguments import JobOrTaskId
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, print_note, stderr, stdout
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet


def open_worktree(name: JobOrTaskId = None, output: OutputOption = Output.TEXT) -> None:
    """Make a git worktree with the result of a job, or with the draft of a task, and print its path.

    All results of a branch share one worktree, which keeps what you have installed or edited there.

    A task's agent is stopped, and you get the command that continues its conversation in your own Claude
    Code or Codex. `convoy retry TASK` hands your edits back, and `convoy clean` removes the worktree.

    ```sh
    cd "$(convoy open)"
    convoy open 8680e1d2
    ```
    """
    control = terminal_control()
    opened = with_fleet(lambda fleet: control.steering(fleet).open(name, Path.cwd()), writes=True)
    if output is Output.JSON:
        print_json(asdict(opened) | {"path": str(opened.path)})
        return
    stdout().print(str(opened.path), soft_wrap=True)
    for note in opened.notes:
        print_note(note)
    for heading, command in (
        ("Run the project's tests there:", opened.test_command),
        ("Continue the agent's conversation:", opened.command),
        (
            "Those settings may run files that agents have changed. Read the changes, then continue:",
            opened.trusting_command,
        ),
    ):
        if command:
            print_note(heading)
            stderr().print(plain(f"  {command}"), soft_wrap=True)  # a line break would break the command
    if opened.goal_id:
        print_note(f"Hand your edits back: convoy retry {opened.goal_id[:SHORT_ID]}")

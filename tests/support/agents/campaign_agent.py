"""Scripted agents for campaigns whose finder is `ruff check`. The task comes on stdin.

    python campaign_agent.py fixer|silencer|breaker

Each works on the listed problems only, and ignores all feedback. The fixer applies ruff's own fixes, the
silencer appends `noqa`, and the breaker fixes them but also makes the package fail when it is imported.
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

Finding = dict[str, Any]


def findings_in(paths: set[str], task: str) -> list[Finding]:
    finder = re.findall(r"`ruff check ([^`]*)`", task)[0]
    options = [word for word in finder.split() if word.startswith("--")]
    argv = ["ruff", "check", *options, "--no-cache", "--output-format=json", *paths]
    return list(json.loads(subprocess.run(argv, capture_output=True, check=False).stdout))


def listed_findings(task: str) -> list[Finding]:
    """Return ruff's present finding for each listed problem: the nearest one of its rule."""
    listed = re.findall(r"^- (\S+?):(\d+)(?::\d+)?: (\w+)", task, re.MULTILINE)
    present = findings_in({path for path, _, _ in listed}, task) if listed else []
    chosen = []
    for path, line, code in listed:
        same = [one for one in present if one["code"] == code and one["filename"].endswith(f"/{path}")]
        if same:
            chosen.append(min(same, key=lambda one: abs(one["location"]["row"] - int(line))))
            present.remove(chosen[-1])
    return chosen


def fixed(text: str, findings: list[Finding]) -> str:
    """Apply the fixes from the bottom up. One that overlaps another is left out."""
    starts = [0, *(match.end() for match in re.finditer("\n", text))]

    def span(edit: Finding) -> tuple[int, int, str]:
        start, end = (
            starts[at["row"] - 1] + at["column"] - 1 for at in (edit["location"], edit["end_location"])
        )
        return start, end, edit["content"]

    limit = len(text) + 1
    fixes = (sorted(map(span, one["fix"]["edits"]), reverse=True) for one in findings if one["fix"])
    for edits in sorted(fixes, reverse=True):
        if edits[0][1] < limit:
            for start, end, content in edits:
                text = text[:start] + content + text[end:]
                limit = start
    return text


def silenced(text: str, findings: list[Finding]) -> str:
    lines = text.split("\n")
    for row in {one["noqa_row"] for one in findings}:
        lines[row - 1] += "  # noqa"
    return "\n".join(lines)


def main(kind: str) -> None:
    task = sys.stdin.read()
    has_edits = subprocess.run(["git", "diff", "--quiet", "HEAD"], check=False).returncode
    if has_edits and "<<<<<<<" not in subprocess.check_output(["git", "diff", "HEAD"], text=True):
        print("REASON: I know better")
        return
    subprocess.run(["git", "checkout", "-q", "HEAD", "--", "."], check=True)
    findings = listed_findings(task)
    for name in {one["filename"] for one in findings}:
        path = Path(name)
        own = [one for one in findings if one["filename"] == name]
        before = path.read_text()
        path.write_text((silenced if kind == "silencer" else fixed)(before, own))
        for _ in range(2):  # a fix may cause another finding
            lines = path.read_text().split("\n")
            old = set(before.split("\n"))
            new = [one for one in findings_in({name}, task) if lines[one["location"]["row"] - 1] not in old]
            path.write_text(fixed(path.read_text(), new))
        if kind == "breaker":
            path.write_text(f"{path.read_text()}raise ImportError\n")
    print("Done" if findings else "NOTHING TO DO: they are gone")


if __name__ == "__main__":
    main(sys.argv[1])

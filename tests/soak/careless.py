"""Makes the soak's coding agents careless: they put a folder back from a copy, and write a file from memory.

Each one adds a line to a shared journal, and a page of its own. So the branch alone shows whether one of them
has undone another's work. In a conflict, an agent keeps both sides.
"""

from pathlib import Path

from tests.support.samples.git_repos import tree_of

SECTIONS = 4
QUICK = 3
"""The first agents of a job end together, in different sections, so that the gate can check them as a batch.

The others are still at work when those land."""
FILES = {"journal/log": b"".join(b"section %d\n.\n.\n.\n" % number for number in range(SECTIONS))}
SCRIPT = f"""number=${{2##*-}}; section=$((number % {SECTIONS}))
rm -rf /tmp/journal; cp -r journal /tmp/journal
sleep $((number < {QUICK} ? 0 : number)); grep -r needle journal
rm -r journal; cp -r /tmp/journal journal
sed -i -e '/^[<=>]\\{{7\\}}/d' -e "/^entry $2$/d" -e "/^section $section$/a entry $2" journal/log
echo "page $2" > "journal/$2"
"""
"""Follows the script of `tickets`, which sets `$2`, the name of the goal with its number."""


def find_faults(repo: Path, branch: str, goals: list[str]) -> list[str]:
    """Return the goals whose entry or page the branch does not have exactly once."""
    tree = tree_of(repo, branch)
    lines = tree["journal/log"][1].decode().splitlines()
    names = [goal.split()[1] for goal in goals]
    return [
        f"undone or doubled: {name}"
        for name in names
        if lines.count(f"entry {name}") != 1 or f"journal/{name}" not in tree
    ]

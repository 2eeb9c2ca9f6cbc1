"""A scripted coding agent whose changes can be green alone and red together, and the check for them.

An agent writes the next free number of a series into a file of its own. The check refuses equal tickets. So
two agents of one series clash although git merges their work, and whichever is sent back can mend that.
"""

import json
from pathlib import Path

from tests.support.samples.git_repos import git, tree_of

ROLE = "ticket"
FILES = {"tickets/first": b"first 1\n"}
AGENT = """message=$(cat)
set -- $(echo "$message" | grep -o 'ticket [a-z0-9-]* of [a-z0-9-]*' | head -n 1)
last=$(grep -h --exclude="$2" "^$4 " tickets/* | cut -d ' ' -f 2 | sort -n | tail -n 1)
echo "$4 $((${last:-0} + 1))" > "tickets/$2"
"""


def role(concurrency: int, more: str = "") -> str:
    """Return the agent's part of a roles file. It runs the script `more` after it has written its ticket."""
    options = f"options = {{ argv = {json.dumps(['/bin/sh', '-c', AGENT + more])} }}"
    return f'[roles.{ROLE}]\nkind = "edit"\nprovider = "agent"\nconcurrency = {concurrency}\n{options}\n'


def goal(name: str, series: str = "") -> str:
    """Return a goal. Without a series, it clashes with no other."""
    return f"ticket {name} of {series or name}"


def check(seconds: float) -> str:
    """Return a check that takes this long."""
    return f"sleep {seconds}; ! sort tickets/* | uniq -d | grep ."


def find_faults(repo: Path, branch: str, goals: list[str]) -> list[str]:
    """Return the red tips in a branch's reflog, and the goals that its last tip lacks."""
    faults = []
    for tip in git(repo, "log", "--walk-reflogs", "--format=%H", branch).split():
        tickets = [content for _, content in tree_of(repo, tip).values()]
        if len(set(tickets)) < len(tickets):
            faults.append(f"tip {tip[:12]} was red")
    last = tree_of(repo, branch)
    return faults + [f"lost: {one}" for one in goals if f"tickets/{one.split()[1]}" not in last]

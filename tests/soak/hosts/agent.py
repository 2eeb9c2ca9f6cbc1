"""A coding agent whose turn has two model calls: one for a line to write, and one after it has written it.

Each host has a copy, in a folder that is named after it. It takes the variables of the preset `aider`.
"""

import json
import os
import re
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from secrets import token_hex
from urllib.parse import urlsplit

FILE = "work.txt"
REQUEST = "Also write"
"""Begins a reviewer's request, whose message repeats the first goal."""


def ask(step, goal):
    host = Path(__file__).parents[1].name
    url = urlsplit(os.environ["OPENAI_API_BASE"])
    # Requests differ, as those of real agents do. The proxy would answer a repeated one without the server.
    body = {
        "model": "gpt-test",
        "messages": [{"role": "user", "content": f"{step} {goal} {host} {token_hex()}"}],
    }
    headers = {"Authorization": f"Bearer {os.environ['OPENAI_API_KEY']}", "Content-Type": "application/json"}
    with closing(HTTPConnection(url.netloc)) as connection:
        connection.request("POST", f"{url.path}/chat/completions", json.dumps(body), headers)
        reply = json.load(connection.getresponse())
    assert "choices" in reply, reply
    return reply["choices"][0]["message"]["content"]


def main():
    message = sys.stdin.read()
    verb = REQUEST if REQUEST in message else "Write"
    goal, number = re.search(rf"{verb} (\S+:(\d+))", message).groups()
    lines = Path(FILE).read_text().splitlines()
    if int(number) >= len(lines):
        sys.exit(f"{FILE} has no line {number}")
    lines[int(number)] = ask("begin", goal)
    Path(FILE).write_text("\n".join(lines) + "\n")
    print(ask("finish", goal))


if __name__ == "__main__" and "--help" not in sys.argv:
    main()

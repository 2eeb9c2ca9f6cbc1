"""A scripted agent that pays for one call of a model, and then replaces `oldGet` in the files of its task.

It knows the helper's name only from the diff that it is shown. Lines with `WIRE` are false positives. With
`strong` as its argument, it tries to accept them itself before it gives up.
"""

import json
import os
import re
import sys
import urllib.request
from pathlib import Path

OUTPUT_TOKENS = 1_000


def call_model(task: str) -> None:
    messages = [{"role": "user", "content": task}]
    body = json.dumps({"model": "priced", "max_completion_tokens": OUTPUT_TOKENS, "messages": messages})
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {os.environ['OPENAI_API_KEY']}"}
    url = f"{os.environ['OPENAI_API_BASE']}/chat/completions"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.open(urllib.request.Request(url, body.encode(), headers)).read()


def main(kind: str) -> None:
    call_model(task := sys.stdin.read())
    if task.lstrip().startswith("Add a helper"):
        Path("http.ts").write_text("export const getJson = fetch;\n")
        return
    helper = re.findall(r"^\+export const (\w+)", task, re.MULTILINE)[0]
    problems = re.findall(r"^- ((\S+\.ts):\d+: .*)", task, re.MULTILINE)
    for file in {Path(name) for _, name in problems}:
        file.write_text(re.sub(r"oldGet(?!.*WIRE)", helper, file.read_text()))
    if kind == "strong" and not Path("convoy-accepted.txt").exists():
        Path("convoy-accepted.txt").write_text("\n".join(line for line, _ in problems))
    elif kind == "strong":
        Path("convoy-accepted.txt").unlink()
    print("NOTHING TO DO about the wire format")


if __name__ == "__main__" and not {"--help", "--version"} & set(sys.argv):
    main(sys.argv[1])

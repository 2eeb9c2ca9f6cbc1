"""Sets up the real Claude Code and Codex, and has a scripted model in each hand work to the fleet.

Run it in a repository, with only loopback: python -m tests.support.processes.mcp_sessions.
It prints the results.
"""

import json
import os
import re
import subprocess
import sys

from tests.support.models.agent_model import last_result, perform, results
from tests.support.models.llm_server import ModelServer
from tests.support.processes.handed_work import ASKING
from tests.support.processes.own_fleet import WAIT_SECONDS

CONVOY = (sys.executable, "-m", "codeconvoy.orchestrator")
KEY = "made-up-key"


class Conversation:
    """A model that starts a job, waits, passes on an answer, and reads the diff."""

    def __init__(self, name, prefix):
        self._prefix = prefix
        self._goal = ASKING.replace("db.txt", f"{name}.txt")
        self.results = []
        self._job = ""
        self.has_skill = False

    def __call__(self, asked):
        self.has_skill |= "convoy:fleet" in json.dumps(asked.body)
        if results(asked) > len(self.results):
            self.results.append(last_result(asked))
        return perform(asked, "CALL done {}\n" * results(asked) + self._next_step())

    def _next_step(self):
        last = "".join(self.results[-1:])
        if '"patch"' in last or len(self.results) > 100:
            return "SAY Done"
        self._job = self._job or "".join(re.findall(r'"job": "([\w-]+)"', last))
        if not self._job:  # neither agent waits for the server before its first turn
            is_waiting = len(self.results) % 2
            if is_waiting:
                return "RUN sleep 3"
            return self._call("start", goals=[self._goal])
        if question := re.search(r'"questions": \[\{"task": "(\w+)"', last):
            return self._call("tell", id=question[1], text="PostgreSQL")
        if '"job"' not in last:  # Codex leaves a slow call running, and its result with it
            return self._call("status", job=self._job)
        return self._call("diff" if '"has_ended": true' in last else "wait", job=self._job)

    def _call(self, tool, **arguments):
        return f"CALL {self._prefix}{tool} {json.dumps(arguments)}"


def run(*argv, **variables):
    environment = {**os.environ, **variables}
    done = subprocess.run(
        argv, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT_SECONDS
    )
    assert done.returncode == 0, (argv, done.stdout[-3_000:], done.stderr[-3_000:])


def main():
    claude = Conversation("claude", "mcp__plugin_convoy_convoy__")
    codex = Conversation("codex", "mcp__convoy__")
    run(*CONVOY, "mcp", "--install")
    try:
        with ModelServer(model=codex, key=KEY) as server:
            provider = f'{{name="stub", base_url="{server.url}/v1", env_key="KEY", wire_api="responses"}}'
            options = ("-c", f"model_providers.stub={provider}", "-c", 'model_provider="stub"')
            options += ("-c", "analytics.enabled=false", "-c", 'web_search="disabled"')
            run("codex", "exec", "--dangerously-bypass-approvals-and-sandbox", *options, "Go", KEY=KEY)
            server.model = claude
            allowed = "--allowedTools=mcp__plugin_convoy_convoy,Bash"
            variables = {"ANTHROPIC_BASE_URL": server.url, "ANTHROPIC_API_KEY": KEY}
            run("claude", "-p", allowed, "Go", **variables, CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC="1")
    finally:
        seen = {"claude": claude, "codex": codex}
        print(
            json.dumps(
                {name: {"results": one.results, "has_skill": one.has_skill} for name, one in seen.items()}
            )
        )
        run(*CONVOY, "down")


if __name__ == "__main__":
    main()

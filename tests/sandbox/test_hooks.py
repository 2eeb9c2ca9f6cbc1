"""A project's hooks on an agent's checkout, in real sandboxes."""

import asyncio
import os

import pytest

from codeconvoy.schemas.errors import Relocated
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.parts.services import ServiceSpec
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.hooks.managers import MANAGERS, HookManager
from codeconvoy.workers.checks.hooks.runner import HookRunner
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.coding.rounds.agent_hooks import AgentHooks
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.machine.relocation import Relocation, relocatable
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.preparing import Project

pytestmark = pytest.mark.journey

STAGED = "git diff --cached --name-only --diff-filter=d -z | xargs -0r"
FORMAT = f"{STAGED} sed -i 's/ *$//' --"
NO_DEBUG = "! git diff --cached | grep '^+.*DEBUG'"
PRE_COMMIT = b"""
repos:
  - repo: local
    hooks:
      - {id: trim, name: trim, language: system, entry: "sed -i 's/ *$//'", files: txt$}
      - {id: no-debug, name: no debug, language: pygrep, entry: DEBUG, files: txt$}
      - {id: lint, name: lint, language: system, entry: no-such-linter, files: js$}
"""


class Hooked(Project):
    """A project in which an agent writes files, and then ends its turn."""

    def __init__(self, root, hooks, files=(), prepare="", shared=(), **options):
        super().__init__(root, {"a.txt": b"a\n", "old.txt": b"DEBUG  \n", **dict(files)})
        self.use(settings={"files": shared})
        self.runner = HookRunner(
            hooks, SnapshotCommands(self.preparations, CheckSetup(prepare=prepare, **options)), WAIT_SECONDS
        )
        self.warnings = []

    def turn(self, files, may_write=lambda path: True, protect=()):
        """Return the edits after the hooks, and their objection."""

        async def work():
            self.path = self.root / f"agent-{len(os.listdir(self.root))}"
            self.path.mkdir()
            checkout = await Checkouts(FileReader(self.world.log, self.world.cache)).open("w", self.path, 0)
            for name, content in files.items():
                (self.path / name).unlink() if content is None else (self.path / name).write_bytes(content)
            checkout.secrets = SharedSecrets(checkout.tree, self.preparations.policy.toolchains.shared_files)
            hooks = AgentHooks([self.runner], may_write, self.warnings.append, protect)
            return await hooks.apply(checkout, await checkout.collect())

        made, self.changed, objection = asyncio.run(work())
        return {edit.path: edit.content for edit in made.edits}, objection

    def describe(self):
        return asyncio.run(self.runner.describe(self.tree()))


def test_a_formatter_edits_only_the_changed_files_and_its_edits_are_kept(tmp_path):
    project = Hooked(tmp_path, f"{FORMAT}; chmod +x new*; echo junk > junk; echo more >> old.txt")
    edits = project.turn({"new é.txt": b"new  \n", "a.txt": None})
    assert edits == ({"new é.txt": b"new\n", "a.txt": None}, None)
    assert [edit.after.mode for edit in project.changed] == [Mode.EXECUTABLE]


def test_a_hook_may_undo_and_delete_files_and_line_ends_are_stored_as_git_stores_them(tmp_path):
    hook = "git checkout HEAD a.txt; rm -f new; printf 'c\\r\\n' >> b.bat"
    project = Hooked(tmp_path, hook, {".gitattributes": b"*.bat text eol=crlf\n"})
    assert project.turn({"a.txt": b"b\n", "new": b"", "b.bat": b"b\r\n"}) == ({"b.bat": b"b\nc\n"}, None)


def test_a_hook_that_fails_because_it_has_fixed_files_runs_again(tmp_path):
    hook = "cp a.txt lock; cp a.txt other; git diff --exit-code"
    project = Hooked(tmp_path, hook, {"lock": b"a\n", "other": b"a\n"})
    edits = project.turn({"a.txt": b"b\n"}, lambda path: path != "other")
    assert edits == ({"a.txt": b"b\n", "lock": b"b\n"}, None)


def test_a_hook_lands_no_secret_no_protected_file_and_no_link_that_leads_out(tmp_path):
    (tmp_path / "env").write_text("SHOP_KEY=canary-4711-of-ann\n")
    hook = "cp .env .env.example; echo x > old.txt; ln -s /etc out; echo c > c.txt; git add -A"
    project = Hooked(tmp_path, hook, shared=[f".env={tmp_path}/env"])
    assert project.turn({"a.txt": b"b\n"}, protect=["old.txt"]) == ({"a.txt": b"b\n", "c.txt": b"c\n"}, None)
    [warning] = project.warnings
    assert all(one in warning for one in (".env.example (it holds", "old.txt (it is protected)", "out (the"))


def test_a_refusal_goes_to_the_agent_with_the_files_that_were_formatted(tmp_path):
    project = Hooked(tmp_path, f"{FORMAT}; {NO_DEBUG}")
    edits, objection = project.turn({"a.txt": b"DEBUG \n"})
    assert (edits, project.warnings) == ({"a.txt": b"DEBUG\n"}, [])
    assert "already edited a.txt" in objection.message
    assert objection.reason.endswith("refuses its edits: +DEBUG")
    assert project.describe().startswith("Hooks: ")


@pytest.mark.parametrize(
    ("hook", "cause"),
    [
        (f"{STAGED} sh -c no-such-linter sh", "the sandbox lacks 'no-such-linter'"),
        (f"set -e; {STAGED} lint-1; {STAGED} ./.venv/bin/lint-2", "lacks '.venv/bin/lint-2', 'lint-1'"),
        (f"{STAGED} lint 2>/dev/null || ! echo Bitte lint installieren.", "the sandbox lacks 'lint'"),
        ("format-it <a.txt >new && mv new a.txt", "the sandbox lacks 'format-it'"),
        (f"{STAGED} -n1 sh -c 'format-it $0 >new; mv new $0'", "the sandbox lacks 'format-it'"),
        (f"{STAGED} -n1 sh -c 'format-it $0 | diff $0 -'", "the sandbox lacks 'format-it'"),
        (f"{STAGED} -n1 sh -c 'cat $0 | format-it | diff $0 -'", "the sandbox lacks 'format-it'"),
        (f"{STAGED} -n1 sh -c 'format-it $0 >new 2>&-; mv new $0'", "the sandbox lacks 'format-it'"),
        (f"{STAGED} /opt/lint/bin/lint", "the sandbox lacks '/opt/lint/bin/lint'"),
        (f"{STAGED} -n1 sh -c '/opt/bin/format $0 >new; mv new $0'", "the sandbox lacks '/opt/bin/format'"),
        pytest.param(f"{STAGED} npx lint-it", "the sandbox lacks 'lint-it'", marks=pytest.mark.node),
        ("echo 3 tests fail; false", "they fail without any change: 3 tests fail"),
    ],
)
def test_hooks_that_cannot_run_are_reported_and_blame_nobody(tmp_path, hook, cause):
    project = Hooked(tmp_path, hook)
    assert project.turn({"a.txt": b"b\n"}) == ({"a.txt": b"b\n"}, None)
    assert cause in project.warnings[0]
    assert project.describe() == f"Warning: {project.warnings[0]}"


@pytest.mark.parametrize(
    ("hook", "path", "shown"),
    [
        pytest.param(f"echo 'sh: 1: x: not found'; {NO_DEBUG}", "a.txt", "+DEBUG", id="only words"),
        pytest.param(f"no-such-linter && {NO_DEBUG}", "a.txt", "+DEBUG", id="behind a missing tool"),
        pytest.param(f"/opt/lint/bin/lint && {NO_DEBUG}", "a.txt", "+DEBUG", id="behind an absolute path"),
        pytest.param(f"${{L:-/opt/node@20/bin/lint}} && {NO_DEBUG}", "a.txt", "+DEBUG", id="as a default"),
        pytest.param(f"no-such-linter || {NO_DEBUG}", "a.txt", "+DEBUG", id="by a fallback"),
        pytest.param(f"no-such-linter; ! {STAGED} cat | grep DEBUG", "old.txt", "DEBUG", id="old error"),
        pytest.param(f"no-such-linter; ! {STAGED} ls | grep pem", "key.pem", "key.pem", id="by path"),
        pytest.param(f"{STAGED} sh", "new.sh", "not found", id="the change calls it"),
        pytest.param(
            f"mkdir -p ~/x; cp /bin/false ~/x/lint; PATH=$PATH:~/x; {STAGED} lint || ! echo lint fails",
            "a.txt",
            "lint fails",
            id="at the end of the PATH",
        ),
    ],
)
def test_a_refusal_is_not_taken_for_a_missing_tool(tmp_path, hook, path, shown):
    project = Hooked(tmp_path, hook)
    _, objection = project.turn({path: b"DEBUG\n"})
    assert project.warnings == []
    assert shown in objection.message


def test_a_program_that_exists_may_name_its_absolute_path_in_a_refusal(tmp_path):
    project = Hooked(tmp_path, f"echo /bin/sh runs; {NO_DEBUG}")
    assert "+DEBUG" in project.turn({"a.txt": b"DEBUG /opt/lint/bin/lint\n"})[1].message


def test_a_script_goes_on_after_a_missing_program_at_an_absolute_path(tmp_path):
    script = f"test -x /opt/bin/lint || {{ echo Install /opt/bin/lint.; exit 1; }}\n/opt/bin/lint\n{NO_DEBUG}"
    project = Hooked(tmp_path, "husky", {".husky/pre-commit": script.encode()})
    edits, objection = project.turn({"a.txt": b"DEBUG\n"})
    assert edits == {"a.txt": b"DEBUG\n"}
    assert "+DEBUG" in objection.message


def test_a_hook_that_has_its_tools_may_empty_a_file(tmp_path):
    project = Hooked(tmp_path, "echo sed runs; sed -i /DEBUG/d a.txt")
    assert project.turn({"a.txt": b"DEBUG\n"}) == ({"a.txt": b""}, None)


@pytest.mark.node
def test_npx_prefers_an_installed_tool_to_its_stand_in(tmp_path):
    files = {"lint": f"#!/bin/sh\necho lint runs; {NO_DEBUG}\n".encode()}
    project = Hooked(tmp_path, "cd web && npx lint", files, "install -D lint web/node_modules/.bin/lint")
    assert "+DEBUG" in project.turn({"old.txt": b"DEBUG\n"})[1].message


def test_an_installed_docker_counts_as_missing(tmp_path):
    files = {"client": b"#!/bin/sh\necho Is the docker daemon running?; exit 1\n"}
    project = Hooked(tmp_path, f"{STAGED} docker", files, "install -D client .venv/bin/docker")
    assert project.turn({"a.txt": b"b\n"})[1] is None
    assert "the sandbox lacks 'docker'" in project.warnings[0]


def test_a_refused_turn_moves_to_a_worker_with_more_programs(tmp_path):
    with relocatable(Relocation(with_more_programs=lambda: ["other"])), pytest.raises(Relocated):
        Hooked(tmp_path, NO_DEBUG).turn({"a.txt": b"DEBUG\n"})


@pytest.mark.parametrize("linter", ["exit 127", "no-such-linter || exit 1"])
def test_a_turn_moves_if_only_its_files_need_a_missing_tool(tmp_path, linter):
    project = Hooked(tmp_path, f"test ! -e new.js || {linter}; {NO_DEBUG}")
    with relocatable(Relocation(other_workers=lambda: ["other"])):
        assert "+DEBUG" in project.turn({"a.txt": b"DEBUG\n"})[1].message
        with pytest.raises(Relocated):
            project.turn({"new.js": b"1\n"})
    assert project.warnings == []


def test_husky_finds_what_prepare_has_installed_and_the_services(tmp_path):
    script = b'. "$(dirname -- "$0")/_/husky.sh"\ntest -e "$FLAG"\nlint\n'
    files = {".husky/pre-commit": script, "web/lint": f"#!/bin/sh\n{NO_DEBUG}\n".encode()}
    service = ServiceSpec(start="touch $FLAG; sleep 1000", ready="ls $FLAG", variables={"FLAG": "/tmp/up"})
    prepare = "install -D lint node_modules/.bin/lint"
    project = Hooked(tmp_path, "husky", files, prepare, directory="web", services={"db": service})
    assert project.turn({"a.txt": b"b\n"}) == ({"a.txt": b"b\n"}, None)
    assert "+DEBUG" in project.turn({"a.txt": b"DEBUG\n"})[1].message
    assert "not found" in project.turn({".husky/pre-commit": b"lnit\n"})[1].message
    assert project.warnings == []


@pytest.mark.pre_commit
@pytest.mark.parametrize("linter", ["no-such-linter", "/usr/local/bin/no-such-linter"])
def test_pre_commit_formats_refuses_and_reports_a_missing_tool(tmp_path, linter):
    configuration = PRE_COMMIT.replace(b"no-such-linter", linter.encode())
    project = Hooked(tmp_path, "pre-commit", {".pre-commit-config.yaml": configuration})
    assert project.turn({"a.txt": b"b  \n"}) == ({"a.txt": b"b\n"}, None)
    _, objection = project.turn({"a.txt": b"DEBUG\n"})
    assert "a.txt:1:DEBUG" in objection.message
    assert objection.reason.endswith("refuses its edits: no-debug failed")
    assert project.warnings == []
    assert project.turn({"a.js": b"1\n"})[1] is None
    assert f"the sandbox lacks '{linter}'" in project.warnings[0]
    assert project.turn({"a.js": b"1\n", "a.txt": b"DEBUG\n"})[1].reason.endswith("no-debug failed")


def test_hooks_that_cannot_be_installed_are_tried_once_for_all_agents(tmp_path, monkeypatch):
    monkeypatch.setitem(MANAGERS, "own", HookManager("true", "echo Error: no such hook; false", ("/hooks",)))
    project = Hooked(tmp_path, "own")
    assert "checks no change" in project.describe()  # the preflight
    for content in (b"1\n", b"2\n"):
        assert project.turn({"a.txt": content}) == ({"a.txt": content}, None)
    assert all("no such hook" in warning for warning in project.warnings)
    assert len(project.warnings) == 2
    assert project.runner.commands.log.content().count(b"[prepare runs") == 1

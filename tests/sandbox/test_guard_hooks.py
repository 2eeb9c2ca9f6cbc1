"""A hook that guards the user's own work guards that of agents too, or nothing lands."""

import json
import re

import pytest

from tests.support.agents.agent_roles import KEYS, SED_ROLE, sed
from tests.support.models.agent_model import editor
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import KEY, Place
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import repository
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.journey

ROLE = """
[roles.impersonal]
kind = "edit"
provider = "agent"
options = { argv = ['touch', 'made'], personal = false }

[roles.guarded]
kind = "edit"
provider = "agent"
options.preset = "claude-code"
options.base_url = "SERVER"
options.argv = ['sh', '-c', 'touch made; echo "{\\"type\\": \\"result\\", \\"subtype\\": \\"success\\"}"']
"""


@pytest.fixture(scope="module")
def started(redis_server, tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    environment = KEYS | {"HOME": str(home), "CONVOY_OWN_MACHINE": "true", "CLAUDE_CONFIG_DIR": ""}
    with ModelServer(model=editor, key=KEY) as server:
        roles = SED_ROLE + ROLE.replace("SERVER", server.url)
        with HostedFleet(redis_server, home / "fleet", roles=roles, environment=environment) as fleet:
            fleet.share(*CORE, "sed", "guarded", "impersonal")
            yield fleet, server


@pytest.fixture
def place(started, tmp_path):
    return Place(*started, tmp_path)


def install_hooks(place, **scripts):
    folder = repository(place.directory / "repo", {"a": b""}) / ".git/hooks"
    folder.mkdir(exist_ok=True)
    for name, script in scripts.items():
        hook = folder / name.replace("_", "-")
        hook.write_text(f"#!/bin/sh\n{script}\n")
        hook.chmod(0o755)


def test_the_users_pre_commit_hook_judges_the_work_after_the_projects_and_only_in_a_sandbox(place):
    scan = f"touch {place.directory}/escaped 2>/dev/null; ! git diff --cached | grep '^+.*AKIA'"
    install_hooks(place, pre_commit='exec "$(dirname "$0")/scan"', scan=scan)
    goal = sed("echo akia > key.txt", "grep -q '+AKIA' ~/told && echo none > key.txt")
    ended = place.fleet.run_job(place.job(goal, hooks="test ! -e key.txt || sed -i 's/.*/\\U&/' key.txt"))
    assert place.files(ended["branch"])["key.txt"] == b"NONE\n"
    assert not (place.directory / "escaped").exists()


def test_a_role_without_the_personal_setup_lacks_the_users_hook(place):
    install_hooks(place, pre_commit="false")
    assert "made" in place.run({"role": "impersonal", "goal": "Make it"})


def fail_with_draft(place, script):
    ended = place.fleet.run_job(place.job(sed(script, script)))
    tasks = place.fleet.ended(ended["job_id"]).tasks
    return ended, next(task_id for task_id, state in tasks.items() if state.status == "failed")


def rescue(place, task_id):
    return place.fleet.convoy("task", "rescue", task_id, CONVOY_OWN_MACHINE="true")


def test_a_draft_that_the_users_hook_has_refused_is_not_rescued(place):
    install_hooks(place, pre_commit="test ! -e key.txt || { echo found a key; echo in key.txt; exit 1; }")
    ended, task_id = fail_with_draft(place, "echo AKIA > key.txt")
    summary = place.fleet.convoy("watch", ended["job_id"]).out
    assert "--diff" in summary
    assert "rescue" not in summary
    refused = rescue(place, task_id)
    assert refused.status != 0
    assert "the pre-commit hook refuses" in refused.err
    assert "found a key\nin key.txt" in refused.err


def test_a_draft_that_no_hook_has_seen_is_rescued_only_if_the_hook_leaves_it_as_it_is(place):
    install_hooks(place, pre_commit="test ! -e key.txt || echo none > key.txt")
    ended, task_id = fail_with_draft(place, "echo AKIA > key.txt; exit 1")
    assert "It would change key.txt" in rescue(place, task_id).err
    hook = place.directory / "repo/.git/hooks/pre-commit"
    hook.write_text("#!/bin/sh\nno-such-scanner\n")
    assert "no-such-scanner" in rescue(place, task_id).err
    hook.write_text("#!/bin/sh\ntrue\n")
    rescue(place, task_id).good()
    assert "rescue" not in place.fleet.convoy("watch", ended["job_id"]).out
    assert "has not finished" not in place.fleet.convoy("diff", ended["job_id"]).err
    assert "were dropped, rescued" in place.fleet.convoy("retry", ended["job_id"]).err


def refusal_of(place, job, turns=0):
    ended = place.fleet.run_job(job)
    assert ended["status"] == "failed", ended
    assert sum(place.fleet.ended(ended["job_id"]).tally.turns.values()) == turns
    return ended["reason"]


def test_if_the_users_hook_lacks_a_program_the_work_is_kept_until_it_has_it(place):
    install_hooks(place, pre_commit="no-such-scanner")
    ended, task_id = fail_with_draft(place, "touch made")
    assert ended["status"] == "failed"
    assert "your pre-commit hook (the sandbox lacks 'no-such-scanner')" in ended["reason"]
    (place.directory / "repo/.git/hooks/pre-commit").write_text("#!/bin/sh\ntrue\n")
    rescue(place, task_id).good()


def test_nothing_lands_if_the_projects_hook_is_installed_and_cannot_run(place):
    install_hooks(place, pre_commit="call_lefthook run")
    job = place.job(sed("touch made"), hooks="no-such-scanner")
    assert "no-such-scanner" in refusal_of(place, job, turns=1)


def test_nothing_lands_if_the_users_hook_lacks_a_program_only_for_the_change(place):
    install_hooks(place, pre_commit="test ! -e new.js || no-such-scanner")
    assert "CONVOY_SKIP_GUARDS" in refusal_of(place, place.job(sed("touch new.js")), turns=1)


@pytest.mark.parametrize(
    ("hook", "cause"),
    [
        ({"command": "/opt/company/guard"}, "/opt/company/guard"),
        ({"command": "no-such-jq; exit 0"}, "no-such-jq"),
        ({"command": "python3 -c 'import no_such_module'"}, "no_such_module"),
        ({"command": "cat $(echo ~)/protected"}, "protected"),
        ({"command": "exit 1", "onFailure": "continue"}, ""),
        ({"command": 'sh "$CLAUDE_PROJECT_DIR"/guard'}, ""),
        ({"command": "sh", "args": ["${CLAUDE_PROJECT_DIR}/guard"]}, ""),
    ],
)
def test_claude_code_starts_only_if_its_committed_guards_do(place, hook, cause):
    settings = json.dumps({"hooks": {"PreToolUse": [{"hooks": [{"type": "command", **hook}]}]}})
    guard = b"touch trial.txt; grep -q tool_input && exit 2; exit 127"
    repository(place.directory / "repo", {".claude/settings.json": settings.encode(), "guard": guard})
    job = place.job({"role": "guarded", "goal": "Make it"})
    if cause:
        assert re.search(f"PreToolUse hook in .*{cause}.*CONVOY_SKIP_GUARDS", refusal_of(place, job))
    else:
        assert place.files(place.fleet.run_job(job)["branch"]).keys() == {
            ".claude/settings.json",
            "guard",
            "made",
        }

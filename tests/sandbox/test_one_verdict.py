"""`apply` and `update` judge a result as the gate does, with the settings that the user's branch has now."""

from contextvars import ContextVar

import pytest

from codeconvoy.orchestrator.actions.applying.apply import ApplyOptions, prepare_apply
from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck, MergeRefused, checking_here
from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.upkeep.pull_requests.polls import HostPolls
from codeconvoy.orchestrator.views.jobs.job_view import read_job_view
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GivenSettings, PullRequestSpec
from codeconvoy.workers.consumers.git_worker import publish_changes
from codeconvoy.workers.forge import user_directory
from codeconvoy.workers.git.transport import user_context
from codeconvoy.workers.sandbox.command_log import CommandLog
from tests.support.agents.shop_agent import CHECK, FILES, ShopAgent
from tests.support.samples.git_repos import commit, git, repository
from tests.support.servers.github_stub import github_stub
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import ROLE, goal_ids, goal_jobs
from tests.support.worlds.merge_command import PolledMergeWork

pytestmark = pytest.mark.journey

REPORTING = """{ echo '<testsuite><testcase name="base"/>'; for file in *.call; do
echo "<testcase name='$file'>"; [ ! -e "$file" ] || cmp -s "$file" api || echo '<failure/>'
echo '</testcase>'
done; echo '</testsuite>'; } > report.xml; ! grep failure report.xml"""
BY_TEST = {"check": REPORTING, "check_report": "report.xml"}
BY_COMMAND = {"check": {"a": "[ ! -e a.call ] || cmp a.call api", "old": "[ ! -e old.call ]"}}
RED = {"old.call": b"nothing\n"}
RENAMED = {"api": b"sum\n"}
OLD_SCRIPT = {"all.sh": CHECK.encode(), "convoy.toml": b'check = "sh all.sh"\n'}
NEW_SCRIPT = {"all.sh": None, "tests.sh": CHECK.encode(), "convoy.toml": b'check = "sh tests.sh"\n'}


@pytest.fixture
def jobs(tmp_path):
    repo = repository(tmp_path / "shop", FILES)
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, ShopAgent(), CHECK) as running:
        yield running


@pytest.fixture
def forge(tmp_path, monkeypatch):
    with github_stub(tmp_path) as stub:
        for name, value in {**stub.environment, "no_proxy": "127.0.0.1"}.items():
            monkeypatch.setenv(name, value)
        yield stub


@pytest.fixture
def server(jobs, forge, tmp_path):
    """The repository on a forge that the user's one has as `origin`."""
    bare = forge.root / "acme" / "shop.git"
    commit(jobs.repo, OLD_SCRIPT)
    git(tmp_path, "clone", "--bare", str(jobs.repo), str(bare))
    git(tmp_path, "clone", str(bare), str(bare.with_suffix("")))
    git(jobs.repo, "remote", "add", "origin", f"{forge.url}/acme/shop.git")
    return bare


def push_as_a_colleague(server, files):
    commit(server.with_suffix(""), files)
    git(server.with_suffix(""), "push")


def apply(jobs, job):
    check = ApplyCheck(checking_here(Settings(cache=jobs.fleet.cache), CommandLog()))
    jobs.wait(prepare_apply(jobs.fleet, job)).apply(ApplyOptions(check))
    return texts_of(jobs.repo, "main")


def succeeded(job):
    assert job.status is JobStatus.SUCCEEDED, job.reason
    return job


def is_refused_until_its_culprit_is_updated(jobs, job):
    with pytest.raises(MergeRefused):
        apply(jobs, job)
    jobs.rounds.clear()
    updated = succeeded(jobs.update(job))
    assert [task.goal for task in jobs.rounds] == ["call a"]
    assert jobs.audit().clean
    return apply(jobs, updated)["a.call"] == "sum\n"


@pytest.mark.parametrize("fields", [BY_TEST, BY_COMMAND], ids=["test", "command"])
@pytest.mark.parametrize("place", [{}, {"workspace": "named"}, {"branch": "named"}], ids=str)
def test_a_red_branch_excuses_only_its_own_failure(jobs, fields, place):
    first = jobs.run("call a", "write b", preflight=True, fresh_check=True, **fields, **place)
    commit(jobs.repo, RED)
    updated = succeeded(jobs.update(first))
    assert "old" in updated.reason.partition("main fails by itself: ")[2]
    assert len(jobs.rounds) == 2
    assert "old.call" in texts_of(jobs.repo, updated.published.branch)
    commit(jobs.repo, RENAMED)
    assert is_refused_until_its_culprit_is_updated(jobs, updated)


@pytest.mark.node
@pytest.mark.parametrize("fields", [BY_TEST, BY_COMMAND], ids=["test", "command"])
def test_a_pull_request_gets_a_red_base_only_if_it_breaks_nothing_further(jobs, forge, server, fields):
    first = succeeded(jobs.run("call a", "sign bob", pull_request=PullRequestSpec(), **fields))
    branch = first.published.branch
    push_as_a_colleague(server, RED | {"list": b"names: ann\n"})
    assert "The check passed" in forge.pulls[0]["body"]
    for _ in range(2):  # the second update brings nothing new
        for text in (succeeded(jobs.update(first)).reason, forge.pulls[0]["body"]):
            assert "pass" not in text
            assert "old" in text.partition("fails by itself: ")[2].partition("\n")[0], text
    assert texts_of(server, branch)["list"] == "names: ann bob\n"

    push_as_a_colleague(server, RENAMED)
    agent = jobs.memory.agents[ROLE]
    agent.gives_up = True
    assert jobs.update(first).status is JobStatus.PARTIAL
    assert texts_of(server, branch)["api"] == "total\n"
    agent.gives_up = False
    succeeded(jobs.update(first))
    assert texts_of(server, branch)["a.call"] == "sum\n"
    assert jobs.audit().clean


@pytest.mark.parametrize("workspace", ["", "named"])
def test_a_branch_that_fails_as_a_whole_has_to_be_mended_first(jobs, workspace):
    first = jobs.run("call a", workspace=workspace)
    commit(jobs.repo, RED | RENAMED)
    with pytest.raises(BadInput, match="Make main pass first"):
        apply(jobs, first)
    assert "Make main pass the check" in jobs.update(first).reason
    assert len(jobs.rounds) == 1
    commit(jobs.repo, {"old.call": None})
    assert is_refused_until_its_culprit_is_updated(jobs, first)


def test_carried_goals_do_not_land_unchecked_and_an_agent_can_mend_the_branch(jobs):
    commit(jobs.repo, {"mine": b"x\n"})
    first = jobs.run("call a", "write b")
    git(jobs.repo, "reset", "--hard", "HEAD~")
    commit(jobs.repo, RED | RENAMED)
    blocked = jobs.update(first)
    assert "Make main pass the check" in blocked.reason
    assert (blocked.tally.changes, len(jobs.rounds)) == (0, 2)
    files = apply(jobs, succeeded(jobs.update(jobs.run("call old"))))
    assert [files[path] for path in ("a.call", "old.call", "b")] == ["sum\n", "sum\n", "b\n"]


@pytest.mark.parametrize(
    "fields", [{}, {"workspace": "named"}, {"workspace": "named", "gate": False}], ids=str
)
def test_the_check_is_the_one_that_the_branch_has_now(jobs, fields):
    commit(jobs.repo, OLD_SCRIPT)
    first = jobs.run("call a", "write b", check="sh all.sh", **fields)
    commit(jobs.repo, NEW_SCRIPT | RENAMED)
    assert is_refused_until_its_culprit_is_updated(jobs, first)


@pytest.mark.node
@pytest.mark.parametrize("command", ["update", "tell", "retry"])
def test_a_pull_request_gets_the_check_that_its_base_has_now(jobs, server, command):
    goals = ("call a", "write old.call") if command == "retry" else ("call a",)
    first = jobs.run(*goals, check="sh all.sh", max_rounds=1, pull_request=PullRequestSpec())
    push_as_a_colleague(server, NEW_SCRIPT | {"tests.sh": b"cmp a.call api"})
    if command == "update":
        succeeded(jobs.update(first))
    if command == "retry":
        last = jobs.finish(jobs.wait(plan_retry(jobs.fleet, first)))
    else:
        last = jobs.tell(goal_ids(first)["call a"], "write b")
    assert (succeeded(last).spec.check, last.published.branch) == ("sh tests.sh", first.published.branch)
    assert "tests.sh" in texts_of(server, first.published.branch)


@pytest.mark.node
@pytest.mark.parametrize("workspace", ["", "named"])
def test_a_clone_that_lacks_the_base_of_its_pull_request_gets_a_check_that_runs(jobs, server, workspace):
    first = jobs.run("call a", check="sh all.sh", workspace=workspace, pull_request=PullRequestSpec())
    push_as_a_colleague(server, NEW_SCRIPT)
    succeeded(jobs.update(first))
    commit(jobs.repo, {"mine": b"mine\n"})
    succeeded(jobs.tell(goal_ids(first)["call a"], "write b"))


@pytest.mark.node
@pytest.mark.extended
@pytest.mark.parametrize("is_update", [False, True])
def test_a_pull_request_loses_a_goal_that_its_base_has_picked_and_reverted(jobs, server, is_update):
    first = jobs.run("sign bob", "write b", pull_request=PullRequestSpec())
    branch = first.published.branch
    git(jobs.repo, "cherry-pick", "-x", git(jobs.repo, "log", "-1", "--format=%H", branch, "--", "list"))
    git(jobs.repo, "revert", "--no-edit", "HEAD")
    git(server, "fetch", str(jobs.repo), "main:main")
    if is_update:
        succeeded(jobs.update(first))
        assert texts_of(server, branch)["list"] == "names:\n"
    succeeded(jobs.run("sign cay", pull_request=PullRequestSpec()))
    succeeded(jobs.run("write c", pull_request=PullRequestSpec()))
    files = texts_of(server, branch)
    assert (files["list"], files["b"], len(jobs.rounds)) == ("names: cay\n", "b\n", 4)
    git(server, "merge-base", "--is-ancestor", first.published.commit, branch)
    assert jobs.audit().clean


@pytest.mark.node
def test_an_update_of_a_pull_request_takes_neither_an_older_nor_an_unpushed_check(jobs, server):
    commit(jobs.repo, NEW_SCRIPT)
    git(server, "fetch", "--quiet", str(jobs.repo), "main:feature")
    first = jobs.run("call a", check="sh tests.sh", pull_request=PullRequestSpec())
    commit(jobs.repo, {"convoy.toml": b'check = "false"\n'})
    push_as_a_colleague(server, {"theirs": b"theirs\n"})
    assert succeeded(jobs.update(first)).spec.check == "sh tests.sh"


def test_the_settings_are_those_of_the_worktree_that_has_the_branch_now(jobs, tmp_path):
    first = jobs.run("call a", check="", given=GivenSettings())
    git(jobs.repo, "switch", "-c", "other")
    git(jobs.repo, "worktree", "add", str(tmp_path / "linked"), "main")
    (tmp_path / "linked/convoy.toml").write_text('check = "sh tests.sh"')
    assert jobs.update(first).spec.check == "sh tests.sh"


@pytest.mark.parametrize("how", ["--message=Rename", "--amend"])
def test_the_check_follows_the_folder_in_which_its_job_began(jobs, how):
    commit(jobs.repo, {"web/page": b"page\n", "web/convoy.toml": b'check = "test -e page"\n'})
    first = jobs.run("write web/page", directory="web", check="test -e page")
    git(jobs.repo, "mv", "web", "site")
    git(jobs.repo, "commit", "--no-edit", how)
    assert apply(jobs, first)["site/page"] == "web/page\n"
    assert jobs.tell(goal_ids(first)["write web/page"], "write b").spec.directory == "site"


def test_a_result_without_a_gate_is_repaired(jobs):
    first = jobs.run("call a", "write b", gate=False)
    commit(jobs.repo, RENAMED)
    assert is_refused_until_its_culprit_is_updated(jobs, first)


def test_a_check_that_was_added_without_a_commit_outdates_the_result(jobs):
    first = jobs.run("call a", check="", given=GivenSettings())
    commit(jobs.repo, RENAMED)
    updated = jobs.update(first)
    assert jobs.update(updated) is None
    (jobs.repo / "convoy.toml").write_text(f"check = '{CHECK}'")
    assert is_refused_until_its_culprit_is_updated(jobs, updated)


@pytest.mark.parametrize("edits", [NEW_SCRIPT, {"all.sh": None, "convoy.toml": b""}], ids=["new", "none"])
def test_a_message_does_not_ask_for_the_old_script(jobs, edits):
    commit(jobs.repo, OLD_SCRIPT)
    first = jobs.run("call a", check="sh all.sh", given=GivenSettings())
    commit(jobs.repo, edits)
    told = succeeded(jobs.tell(goal_ids(first)["call a"], "write b"))
    assert jobs.update(told) is None
    assert apply(jobs, told).keys() >= {"a.call", "b"}


@pytest.mark.parametrize(
    ("given", "check"),
    [
        (GivenSettings(is_complete=True), "sh tests.sh"),
        (GivenSettings(names=("check",)), "false"),
        (None, "false"),
    ],
)
def test_a_retry_keeps_the_options_and_ignores_the_file_of_another_branch(jobs, given, check):
    commit(jobs.repo, OLD_SCRIPT)
    failed = jobs.run("write b", check="false", gate=False, given=given)
    commit(jobs.repo, NEW_SCRIPT)
    git(jobs.repo, "switch", failed.published.branch)
    commit(jobs.repo, {"convoy.toml": b'check = "true"\n'})
    retry = jobs.wait(plan_retry(jobs.fleet, failed))
    git(jobs.repo, "switch", "--detach")  # publishing waits while the result branch is checked out
    assert jobs.finish(retry).spec.check == check


def test_a_retry_that_has_only_repeated_a_failed_check_is_not_advised_again(jobs):
    def advice():
        return jobs.wait(read_inbox(jobs.fleet, jobs.repo)).next_step.command

    commit(jobs.repo, RED)
    first = jobs.run("call a", **BY_TEST)
    assert advice() == f"convoy retry {first.job_id[:8]}"
    jobs.finish(jobs.wait(plan_retry(jobs.fleet, first)))
    goal = goal_ids(first)["call a"][:8]
    assert advice() == f'convoy tell {goal} "Make the check pass"'
    succeeded(jobs.tell(goal, "call old"))
    assert advice() == "convoy apply"


def test_each_directory_of_a_result_is_judged_by_its_own_check(jobs):
    commit(jobs.repo, {"web/page": b"page\n", "server/main": b"main\n"})
    first = jobs.run("call web/a", directory="web", check="[ ! -e a.call ] || cmp a.call ../api")
    second = jobs.run("write server/b", directory="server", check="test -e main")
    commit(jobs.repo, RENAMED)
    with pytest.raises(MergeRefused, match="In web, "):
        apply(jobs, second)
    told = succeeded(jobs.tell(goal_ids(first)["call web/a"], "write web/page"))
    files = apply(jobs, told)
    assert (files["web/a.call"], files["server/b"]) == ("sum\n", "server/b\n")


def test_the_update_that_apply_names_runs_the_checks_of_all_directories(jobs):
    folders = ("web", "docs", "server")
    commit(jobs.repo, {f"{folder}/main": b"main\n" for folder in folders})
    for folder in folders:
        last = jobs.run(f"call {folder}/a", directory=folder, check="[ ! -e a.call ] || cmp a.call ../api")
    commit(jobs.repo, RENAMED)
    jobs.rounds.clear()
    with pytest.raises(MergeRefused) as refused:
        apply(jobs, last)
    last = succeeded(jobs.update(jobs.wait(jobs.fleet.jobs().job(refused.value.job_id))))
    files = apply(jobs, last)
    assert [files[f"{folder}/a.call"] for folder in folders] == ["sum\n"] * 3
    assert len(jobs.rounds) == 3


@pytest.mark.node
def test_a_pull_request_is_merged_only_if_it_passes_on_the_present_base(jobs, forge, server):
    job = succeeded(jobs.run("call a", check="sh all.sh", pull_request=PullRequestSpec()))
    head = git(server, "rev-parse", job.published.branch)
    work = PolledMergeWork(jobs.fleet)

    def record():
        return jobs.wait(work.current(job.spec.workspace))

    def merge():
        return try_merge(jobs, job)

    def status_after_poll():
        jobs.wait(HostPolls(work, jobs.fleet.now, str).poll([record()]))
        [status] = forge.statuses[head]
        assert git(server, "rev-parse", "main")[:12] in status["description"]
        return status["state"]

    push_as_a_colleague(server, RENAMED)
    assert "it fails the local check on main" in merge()
    push_as_a_colleague(server, RED)
    assert "fails the local check by itself" in merge()
    other_project = {"web/convoy.toml": b'check = "test ! -e ../a.call"\n'}
    push_as_a_colleague(server, NEW_SCRIPT | other_project | {"api": FILES["api"], "old.call": None})
    assert "in web/" in merge()
    assert not forge.merged_by

    forge.protection = {"enabled": True, "required_status_checks": {"contexts": ["convoy/base"]}}
    assert status_after_poll() == "failure"
    push_as_a_colleague(server, {"web/convoy.toml": None})
    assert status_after_poll() == "pending"
    assert (merge(), forge.merged_by) == ("", "squash")
    assert [status["state"] for status in forge.statuses[head]] == ["success"]
    assert (len(jobs.rounds), len(record().jobs)) == (1, 1)
    assert jobs.audit().clean


@pytest.mark.node
def test_a_failed_retest_is_repaired_even_if_it_looks_like_a_missing_tool(jobs, server):
    job = jobs.run("call a", check="sh all.sh || old_name", preflight=True, pull_request=PullRequestSpec())
    push_as_a_colleague(server, RENAMED)
    assert "To repair it: convoy update" in try_merge(jobs, job)
    succeeded(jobs.update(job))
    assert texts_of(server, job.published.branch)["a.call"] == "sum\n"


PRICE = "import a\n\n\ndef price():\n    first(1)\n    middle()\n    more()\n    last(2)\n"


@pytest.mark.node
@pytest.mark.parametrize(("check", "imports"), [("", "aa"), ("sh all.sh", "bc")], ids=["by git", "by a rule"])
def test_a_pull_request_that_meets_its_base_waits_for_its_agent(
    jobs, forge, server, check, imports, monkeypatch
):
    def edit(text, module, old, new):
        return text.replace(old, new).replace("a\n", f"a\nimport {module}\n" if module != "a" else "a\n", 1)

    def subtract_vouchers(agent, task, request, files):
        return {"a.py": edit(files["a.py"], imports[0], "(2)", "(4)")}

    push_as_a_colleague(server, {"a.py": PRICE.encode(), "convoy.toml": None})
    git(jobs.repo, "pull", str(server), "main")
    monkeypatch.setattr(ShopAgent, "__call__", subtract_vouchers)
    job = succeeded(jobs.run("Vouchers", check=check, pull_request=PullRequestSpec()))
    push_as_a_colleague(server, {"a.py": edit(PRICE, imports[1], "(1)", "(3)").encode()})
    assert ("price in a.py" if imports[0] == "a" else "convoy update") in try_merge(jobs, job)
    assert not forge.merged_by
    succeeded(jobs.update(job))
    assert len(jobs.rounds) == 2
    assert "both sides changed price in a.py" in jobs.rounds[-1].feedback[-1]
    assert not jobs.wait(read_job_view(jobs.fleet, job)).meetings
    assert {"first(3)", "last(4)"} < {*texts_of(server, job.published.branch)["a.py"].split()}
    push_as_a_colleague(server, {"b.py": b"other = 1\n"})
    succeeded(jobs.update(job))
    assert (try_merge(jobs, job), forge.merged_by, len(jobs.rounds)) == ("", "squash", 2)
    assert jobs.audit().clean


def try_merge(jobs, job):
    """Return the reason why `convoy pr merge` refuses; empty if it has merged."""
    work = PolledMergeWork(jobs.fleet)
    return jobs.wait(work.merge(jobs.wait(work.look(job))))


@pytest.mark.node
def test_the_checks_of_folders_judge_a_pull_request_without_a_check(jobs, forge, server):
    job = succeeded(jobs.run("call a", check="", pull_request=PullRequestSpec()))
    web = b'check = "test ! -e ../a.call"\n'
    push_as_a_colleague(server, {"convoy.toml": None, "web/convoy.toml": web})
    assert "in web/" in try_merge(jobs, job)
    push_as_a_colleague(server, {"web/convoy.toml": b"check = "})
    assert "web/convoy.toml" in try_merge(jobs, job)
    assert not forge.merged_by
    push_as_a_colleague(server, {"web/convoy.toml": b'check = "false"\n'})  # it fails without the merge, too
    assert (try_merge(jobs, job), forge.merged_by) == ("", "squash")


@pytest.mark.node
def test_a_pull_request_has_to_pass_both_the_old_check_and_the_one_that_it_writes(jobs, forge, server):
    job = succeeded(jobs.run("call a", check="sh all.sh", pull_request=PullRequestSpec()))
    colleagues = server.with_suffix("")
    git(colleagues, "fetch")
    git(colleagues, "switch", job.published.branch)
    push_as_a_colleague(server, {"convoy.toml": b'check = "test -e ready"\n'})
    git(colleagues, "switch", "main")
    succeeded(jobs.update(job))
    assert "convoy.toml" in try_merge(jobs, job)
    push_as_a_colleague(server, {"ready": b""} | RENAMED)
    assert "fails" in try_merge(jobs, job)
    assert not forge.merged_by
    push_as_a_colleague(server, {"api": FILES["api"]})
    assert (try_merge(jobs, job), forge.merged_by) == ("", "squash")


ONLY_CURRENT_WORKFLOW = """#!/bin/sh
read old new ref
[ $ref = refs/heads/main ] || git diff --quiet main $new -- .github && exit
echo 'refusing to allow a GitHub App to create or update workflow `ci.yml`'; exit 1
"""


@pytest.mark.node
def test_a_push_that_is_refused_for_an_outdated_workflow_gets_the_base_and_a_check(
    jobs, forge, server, monkeypatch
):
    (server / "hooks").mkdir(exist_ok=True)
    (server / "hooks" / "pre-receive").write_text(ONLY_CURRENT_WORKFLOW)
    (server / "hooks" / "pre-receive").chmod(0o755)
    move_branch = publish_changes.move_branch

    def after_a_colleague(*arguments):
        monkeypatch.setattr(publish_changes, "move_branch", move_branch)
        push_as_a_colleague(server, {".github/workflows/ci.yml": b"on: push\n"})
        return move_branch(*arguments)

    monkeypatch.setattr(publish_changes, "move_branch", after_a_colleague)
    monkeypatch.setattr(user_context, "FIND_ROUTE", ContextVar("route", default=user_directory._find_route))
    monkeypatch.setattr(jobs, "repo", f"{forge.url}/acme/shop.git")
    job = succeeded(jobs.run("call a", pull_request=PullRequestSpec()))
    assert {"a.call", ".github/workflows/ci.yml"} <= set(texts_of(server, job.published.branch))
    assert job.published.checked_commit == job.published.pull_request.commit
    assert len(forge.pulls) == 1
    assert jobs.audit().clean

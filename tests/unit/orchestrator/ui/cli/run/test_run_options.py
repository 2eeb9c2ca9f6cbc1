"""The job that `convoy run` makes of its arguments, the current folder and convoy.toml."""

import shlex
from dataclasses import fields
from operator import attrgetter

import pytest

from codeconvoy.orchestrator.actions.submit import with_project_settings
from codeconvoy.orchestrator.client.options import make_job
from codeconvoy.orchestrator.ui.cli.run.arguments import spec_of_arguments
from codeconvoy.orchestrator.ui.cli.run.options import RunOptions
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.options.table import FILE_KEYS, OPTIONS
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.project_settings.defaults import JobDefaults, read_defaults, render_defaults
from codeconvoy.workers.roles.registry import load_roles
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.preparing import plant

DEFAULTS = 'agent = ["codex", "aider"]\nprepare = "make"\ncheck = "make test"\nbudget = 5\nparallel = 2\n'


@pytest.fixture
def repo(tmp_path, monkeypatch):
    root = repository(tmp_path / "repo", {"web/src/a.js": b"old\n"})
    (root / "convoy.toml").write_text(DEFAULTS)
    monkeypatch.chdir(root)
    return root


def job(repo, *arguments, **options):
    cache = repo.parent / "cache"
    spec = spec_of_arguments(arguments, RunOptions(job=options), cache)
    return (
        with_project_settings(spec, load_roles(), open_source(str(repo), spec.ref, cache))
        if spec.goals
        else spec
    )


def test_goals_are_enough_and_options_override_the_file(repo, capsys):
    spec = job(repo, "Fix ci.yaml", "Refactor.")
    assert [task.role for task in spec.tasks] == ["codex", "aider"]
    assert (spec.prepare, spec.check, spec.budget.usd, spec.parallel) == ("make", "make test", 5, 2)
    assert capsys.readouterr().err == "Using convoy.toml\n"
    spec = job(repo, "one", agent=("gemini",), check="", budget=0, no_preflight=True)
    assert (spec.tasks[0].role, spec.check, spec.budget.usd, spec.preflight) == ("gemini", "", 0, False)


def test_commands_run_in_the_folder_in_which_they_were_written(repo, monkeypatch):
    monkeypatch.chdir(repo / "web/src")
    spec = job(repo, "one", check="ls")
    assert (spec.directory, spec.prepare, spec.check) == ("web/src", "cd ../.. && make", "ls")


def test_a_folder_without_committed_files_falls_back_to_its_parent(repo, monkeypatch, capsys):
    (repo / "web/build").mkdir()
    monkeypatch.chdir(repo / "web/build")
    spec = job(repo, "one")
    assert (spec.directory, spec.prepare) == ("web", "cd .. && make")
    assert "no committed file" in capsys.readouterr().err


def test_a_file_outside_the_repository_does_not_apply(repo):
    (repo / "convoy.toml").rename(repo.parent / "convoy.toml")
    with pytest.raises(BadInput, match="convoy init"):
        job(repo, "one")


@pytest.mark.parametrize("name", ["jbo.yaml", "jobs/nightly", "tâche.yml"])
def test_a_misspelled_job_file_is_not_a_goal(repo, name):
    with pytest.raises(BadInput, match="there is no file"):
        job(repo, name)


def test_a_job_file_has_no_defaults_and_can_include_uncommitted_changes(repo, capsys):
    (repo / "job.yaml").write_text("repository: .\ngoal: g\nfiles: ['*']\n")
    (repo / "web/src/a.js").write_text("new\n")
    spec = job(repo, "job.yaml")
    assert (spec.ref, spec.check) == ("HEAD", "")
    assert "in 1 file are left out: web/src/a.js" in capsys.readouterr().err
    ref = job(repo, "job.yaml", include_uncommitted=True).ref
    assert git(repo, "diff", "--name-only", "HEAD", ref) == "web/src/a.js"


@pytest.mark.parametrize(
    "path", [".claude/settings.json", "web/.codex/rules/a.rules", ".claude/skills/a/SKILL.md"]
)
def test_an_uncommitted_file_that_an_agent_still_gets_is_not_called_left_out(repo, capsys, path):
    plant(repo, {path: "{}", "web/settings.json": "{}"})
    job(repo, "one")
    warnings = capsys.readouterr().err
    assert "in 1 file are left out: web/settings.json\n" in warnings
    assert f"in 1 file are not in the job's commit: {path}. On this machine, an agent still gets" in warnings


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("unsandboxed = true", "unknown key 'unsandboxed'"),
        ('sandbox_paths = ["/"]', "unknown key 'sandbox_paths'"),
        ("[roles.x]", "unknown key 'roles'"),
        ('chek = "x"', "Did you mean check"),
        ("budget = nan", "budget can't be nan"),
        ("parallel = -1", "parallel can't be -1"),
        ("max_time = 7200", "with a unit"),
        ('max_round_time = "soon"', "max_round_time: 'soon' is not a duration"),
        ("max_rounds = 0", "from 1 to 100"),
        ("deadline_seconds = 60", "Use max_time"),
        ("check = [1]", "check can't be"),
        ("check = make", "line 1"),
    ],
)
def test_anything_but_job_defaults_is_refused(repo, text, message):
    (repo / "convoy.toml").write_text(text)
    with pytest.raises(BadInput, match=message):
        job(repo, "one")


def test_any_command_is_read_as_it_was_written(tmp_path):
    defaults = JobDefaults(agent=("a", "b"), check="echo \"'\\ é 🙂\x7f\x1b\n# no comment", budget=1e-7)
    (tmp_path / "file").write_text(render_defaults(defaults))
    assert read_defaults(tmp_path / "file") == defaults


def test_protect_counts_from_the_folder_of_its_file(repo, monkeypatch):
    (repo / "web/convoy.toml").write_text('agent = "codex"\nprotect = ["*.lock", "src/a.js", "/ci/"]')
    monkeypatch.chdir(repo / "web/src")
    assert job(repo, "Fix it").protect == ("/web/**/*.lock", "/web/src/a.js", "/web/ci/")
    for value in ('"ci/"', '["../up"]'):
        (repo / "web/convoy.toml").write_text(f"protect = {value}")
        with pytest.raises(BadInput, match=r"convoy\.toml.*protect"):
            job(repo, "Fix it")


@pytest.mark.parametrize(
    "line",
    [
        "Add paging to the API",
        "Fix test_retry",
        "Explain convoy.toml",
        "Rename 'TAX' to 'VAT'",
        "Fix 'the login page'",
        "fix bug 'in the cart'",
        "Добавь тесты",
    ],
)
def test_a_goal_without_quotes_is_refused_and_shown_with_them(repo, line):
    with pytest.raises(BadInput) as caught:
        job(repo, *shlex.split(line))
    assert f'"{" ".join(shlex.split(line))}"' in caught.value.remedy


@pytest.mark.parametrize(
    "line",
    [
        "'Add paging' 'Fix test_retry'",
        "'Add paging' Refactor",
        "Refactor 'Add paging'",
        "lint. format.",
        "PROJ-12 PROJ-13",
        "/review https://example.org/issues/1",
        "注文を直す テストを書く",
    ],
)
def test_several_goals_stay_several(repo, line):
    goals = shlex.split(line)
    assert [task.goal for task in job(repo, *goals, agent=["codex"]).tasks] == goals


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("test 'Add paging'", "'test' would be a goal"),  # after --check make
        ("'Add paging' please", "'please' would be a goal"),
        ("'Add types to' web/src/a.js convoy.toml", "'web/src/a.js' would be a goal"),
        ("“Add paging”", "without quotes"),
        ("—budget 5 'Add paging'", "not a hyphen"),
        ("15", "is a number"),  # after --issue 12
        ("jbo.yaml", "there is no file"),
        ("status", "is a command"),
    ],
)
def test_what_was_not_meant_as_a_goal_starts_no_agent(repo, line, reason):
    with pytest.raises(BadInput, match=reason):
        job(repo, *shlex.split(line), agent=["codex"])


def test_options_override_a_job_file(repo):
    fields = "check: make\ncheck_report: a.xml\nprepare: pip\nbudget: {usd: 1, tokens: 9}"
    (repo / "job.yaml").write_text(f"repository: .\ngoal: g\nfiles: ['*']\n{fields}")
    spec = job(repo, "job.yaml", budget=5, check="tox", workspace="w")
    assert (spec.budget.usd, spec.budget.tokens, spec.workspace) == (5, 9, "w")
    assert (spec.prepare, spec.check, spec.check_report) == ("pip", "tox", "")
    assert job(repo, "job.yaml").budget.usd == 1


def test_the_client_takes_every_option_that_shapes_a_job(repo):
    names = {field.name for field in fields(RunOptions)}
    assert names == {
        *("each", "is_separate", "name", "max_targets", "max_prs", "agent_setup"),  # they shape a group
        "is_dry_run",
        "is_detached",
        "is_verbose",
        "output",
        "job",
    }
    options = {"review": ["aider"], "task_budget": 2, "no_gate": True, "pr": True, "pr_base": "next"}
    spec = make_job(repo, ["Fix it"], options, repo.parent / "cache", print)
    assert (spec.accept.reviewers, spec.budget.task_usd, spec.gate) == (("aider",), 2, False)
    assert spec.pull_request.base == "next"
    with pytest.raises(TypeError, match="bugdet"):
        make_job(repo, ["Fix it"], {"bugdet": 1}, repo.parent / "cache", print)


def test_the_table_of_options_matches_the_file_and_the_job(repo):
    assert FILE_KEYS.keys() == set(JobDefaults.__struct_fields__)
    spec = job(repo, "Fix it", pr=True, ci=True)
    for option in OPTIONS.values():
        if option.field:
            assert not callable(attrgetter(option.field)(spec))


def test_limits_come_from_the_options_or_else_from_the_file(repo):
    limits = attrgetter("deadline_seconds", "round_seconds", "max_rounds")
    assert limits(job(repo, "Fix it")) == (7200, 3600, 3)
    (repo / "convoy.toml").write_text(f'{DEFAULTS}max_time = "1d"\nmax_round_time = "1.5h"\nmax_rounds = 5')
    assert limits(job(repo, "Fix it")) == (86_400, 5400, 5)
    assert limits(job(repo, "Fix it", until="lint", max_time="2 hours 30 min", max_rounds=1)) == (
        9000,
        5400,
        1,
    )
    (repo / "job.yaml").write_text("repository: .\ngoal: g\nfiles: ['*']\nmax_rounds: 2\n")
    assert limits(job(repo, "job.yaml", max_round_time="1m30s")) == (7200, 90, 2)


@pytest.mark.parametrize(
    "text", ["", "90", 90, "1h30", "-1h", "0s", "500ms", "2 months", "366d", "9" * 400 + "s"]
)
def test_an_unclear_duration_is_refused(repo, text):
    with pytest.raises(BadInput, match="--max-time"):
        job(repo, "Fix it", max_time=text)

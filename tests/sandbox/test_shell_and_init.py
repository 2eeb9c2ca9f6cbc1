"""`convoy shell` and `convoy init`, which use the sandbox without a fleet."""

import os
import re
import select
import subprocess
import sys
import termios
import tomllib
from pathlib import Path

import pytest

from tests.support.processes.command_line import SECONDS, Command
from tests.support.samples.git_repos import commit, repository
from tests.support.worlds.preparing import plant

PACKAGE = b'{"name": "shop", "version": "1.0.0", "scripts": {"test": "cat a.txt"}}'


@pytest.fixture
def web(tmp_path):
    files = {".gitignore": b"deps/\n", "web/a.txt": b"committed\n", "web/package.json": PACKAGE}
    return repository(tmp_path / "repo", files) / "web"


@pytest.fixture
def environment(tmp_path):
    (tmp_path / "home").mkdir()
    return {"PATH": os.environ["PATH"], "HOME": str(tmp_path / "home"), "PRIVATE": "leaked"}


@pytest.fixture
def convoy(web, environment):
    return lambda *arguments: Command(web, arguments, environment).end()


def test_a_command_runs_on_a_prepared_copy_of_the_commit(convoy, web):
    (web / "convoy.toml").write_text('prepare = "echo installing; mkdir deps; echo made > deps/x"')
    (web / "a.txt").write_text("edited\n")
    done = convoy("shell", "cat a.txt deps/x; echo $PRIVATE; rm a.txt; exit 7")
    assert (done.returncode, done.stdout) == (7, "committed\nmade\n\n"), done.stderr
    assert "installing\n" in done.stderr
    assert "left out: web/a.txt" in done.stderr
    assert convoy("shell", "--include-uncommitted", "head", "-c", "4", "a.txt").stdout == "edit"
    commit(web, {})
    assert convoy("shell", "--ref", "HEAD^", "cat a.txt").stdout == "committed\n"


def test_a_check_that_runs_out_of_memory_names_the_setting_that_helps(convoy, web, environment):
    (web / "convoy.toml").write_text('max_time = "6h"')
    check = "dd if=/dev/zero of=/dev/null bs=200M count=20 || exit 2"
    arguments = ("init", "--force", "--agent", "codex", "--prepare", "", "--check", check)
    for megabytes, is_killed in (("100", True), ("500", False)):
        environment["CONVOY_CHECK_MEMORY_MEGABYTES"] = megabytes
        done = convoy(*arguments)
        assert ("CONVOY_CHECK_MEMORY_MEGABYTES" in done.stdout + done.stderr) == is_killed
    written = tomllib.loads((web / "convoy.toml").read_text())
    assert (written["check"], written["max_time"]) == (check, "6h")


def test_the_shell_has_a_terminal_in_which_ctrl_c_stops_only_the_command(web, environment):
    outer, inner = os.openpty()
    termios.tcsetwinsize(inner, (31, 101))
    settings = termios.tcgetattr(inner)
    shown = bytearray()

    def expect(text):
        while text not in shown:
            assert select.select([outer], [], [], SECONDS)[0], shown
            shown.extend(os.read(outer, 4096))
        del shown[: shown.index(text) + len(text)]

    argv = [sys.executable, "-m", "codeconvoy.orchestrator", "shell"]
    with subprocess.Popen(argv, cwd=web, env=environment, stdin=inner, stdout=inner, stderr=inner) as process:
        try:
            expect(b"(sandbox) /checkout/web$ ")
            os.write(outer, b"stty size | cat - /dev/tty\n")
            expect(b"31 101")
            os.write(outer, b"\x03")
            expect(b"(sandbox)")
            os.write(outer, b"exit $?\n")
            assert process.wait(SECONDS) == 130
            assert termios.tcgetattr(inner) == settings
        finally:
            process.kill()
            os.close(outer)
            os.close(inner)


@pytest.mark.parametrize("uv_status", [0, 1])
def test_init_prefers_uv_unless_only_pip_can_install_the_project(tmp_path, environment, uv_status):
    shop = repository(tmp_path / "shop", {"requirements.txt": b"dep\n"})
    venv = "#!/bin/sh\nmkdir -p .venv/bin; ln -s /bin/true .venv/bin/pip"
    plant(tmp_path / "tools", {"uv": f"#!/bin/sh\nexit {uv_status}", "python3": venv})
    environment["PATH"] = f"{tmp_path}/tools:{environment['PATH']}"
    done = Command(shop, ("init", "--check", "true"), environment).end()
    assert done.returncode == 0, done.stderr
    written = tomllib.loads((shop / "convoy.toml").read_text())
    assert ("uv pip install" in written["prepare"]) == (uv_status == 0)
    assert ".venv/bin/pip install -r requirements.txt" in written["prepare"]


@pytest.mark.node
def test_init_tries_what_it_has_detected_and_keeps_an_existing_file(convoy, web):
    done = convoy("init", "--prepare", "")
    assert "the check passes" in done.stderr
    assert [line.split()[0] for line in done.stdout.splitlines()] == [
        "Wrote",
        "check",
        "tests",
        "warning",
        "time",
        "Next:",
    ]
    assert "--force" in convoy("init", "--check", "true").stderr
    written = tomllib.loads((web / "convoy.toml").read_text())
    assert (written["check"], written["budget"]) == ("npm run test", 20)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--check", "no-such-tool"), "CONVOY_SANDBOX_PATHS"),
        (("--check", "python3 -c \"import os; os.environ['SHOP_KEY']\""), "needs the variable SHOP_KEY"),
        pytest.param(
            ("--check-report", "junit.xml"), "wrote no report 'web/junit.xml'", marks=pytest.mark.node
        ),
        (("--check-report", "../../junit.xml"), "leaves the repository"),
        (("--recheck", "true"), "Set check_report"),
        (("--agent", "codx"), "Did you mean codex?"),
        (("--budget", "inf"), "out of range"),
    ],
)
def test_init_writes_nothing_that_no_job_could_use(convoy, web, options, message):
    done = convoy("init", "--prepare", "", *options)
    assert (done.returncode, message in done.stderr) == (2, True), done.stderr
    assert not (web / "convoy.toml").exists()


def test_init_keeps_and_tries_the_services_and_the_hook_that_were_written_by_hand(convoy, web):
    own = 'hooks = "sh lint"\n[services.db]\nstart = "touch /tmp/up; sleep 1000"\nready = "ls /tmp/up"\n'
    (web / "convoy.toml").write_text(own)
    done = convoy("init", "--force", "--prepare", "", "--check", "ls /tmp/up")
    assert "the check passes" in done.stderr
    written = tomllib.loads((web / "convoy.toml").read_text())
    assert {key: written[key] for key in ("hooks", "services")} == tomllib.loads(own)


def test_init_does_not_write_through_a_symlink(convoy, web):
    (web / "convoy.toml").symlink_to("a.txt")
    assert convoy("init", "--force", "--no-preflight").returncode == 0
    assert (web / "a.txt").read_text() == "committed\n"


@pytest.mark.node
@pytest.mark.parametrize(("script", "has_report"), [(b'echo "<testsuite/>" > "${3#*=}"', True), (b"", False)])
def test_init_sets_up_a_report_only_if_the_check_writes_it(convoy, web, script, has_report):
    commit(web, {"package.json": b'{"scripts": {"test": "sh vitest"}}', "vitest": script})
    done = convoy("init", "--prepare", "")
    written = tomllib.loads((web / "convoy.toml").read_text())
    assert {"check_report" in written, "recheck" in written, "junit" in written["check"]} == {has_report}, (
        done
    )


def test_init_writes_the_inputs_of_a_known_command_and_keeps_the_users_own(convoy, web):
    def written(prepare):
        done = convoy("init", "--force", "--no-preflight", "--prepare", prepare, "--check", "true")
        assert done.returncode == 0, done.stderr
        return tomllib.loads((web / "convoy.toml").read_text()).get("prepare_inputs")

    assert "../**/go.sum" in written("go mod download")
    assert written("make deps") is None
    (web / "convoy.toml").write_text('prepare = "make deps"\nprepare_inputs = ["Makefile"]')
    assert written("make deps") == ["Makefile"]


@pytest.mark.node
def test_init_sets_up_the_projects_below_and_names_one_that_cannot_start(convoy, web):
    scripts = {"api": b"seq 4000", "e2e": b"no-such-tool"}
    commit(
        web, {f"{name}/package.json": PACKAGE.replace(b"cat a.txt", test) for name, test in scripts.items()}
    )
    done = convoy("init", "--prepare", "")
    assert tomllib.loads((web / "convoy.toml").read_text())["check"].keys() == {"node", "api"}
    assert "Node with npm in e2e/ is not set up" in done.stderr
    assert done.stderr.count("\n") < 400


def test_a_red_check_names_the_tests_of_each_member_although_their_names_are_equal(convoy, web):
    commit(web, {"report": b'<testsuite><testcase name="one"><failure/></testcase></testsuite>'})
    check = "for name in a b; do mkdir $name; cp report $name/.convoy-junit.xml; done; false"
    done = convoy("init", "--prepare", "", "--check", check, "--check-report", "**/.convoy-junit.xml")
    assert "web/a/one" in done.stderr
    assert "web/b/one" in done.stderr


def test_init_refuses_a_check_that_lacks_a_declared_package_although_other_tests_pass(convoy, web):
    passing = b"import unittest\nclass T(unittest.TestCase):\n    def test(self): pass"
    commit(web, {"requirements.txt": b"shoplib", "test_a.py": b"import shoplib", "test_b.py": passing})
    done = convoy("init", "--prepare", "", "--check", "python3 -m unittest")
    assert "the tests lack 'shoplib'" in done.stderr
    assert not (web / "convoy.toml").exists()


@pytest.mark.node
def test_the_users_own_red_check_is_not_tried_for_each_project(convoy, web):
    commit(web, {"api/package.json": PACKAGE})
    done = convoy("init", "--check", "seq 40000; false")
    assert done.stderr.count("Trying ") == 1


def init_with_cases(convoy, web, script):
    """Run `init` with a check whose report has one passed test, and the cases that a script prints."""
    commit(web, {"cases": script})
    check = """seq 3000; echo "<testsuite><testcase name='a'/>$(sh cases)</testsuite>" > r.xml"""
    return convoy("init", "--prepare", "", "--check", check, "--check-report", "r.xml")


def test_init_shows_the_error_of_a_failed_test_and_saves_the_whole_output(convoy, web):
    case = b"""echo '<testcase name="b"><failure>OSError: no resolver</failure></testcase>'"""
    shown = init_with_cases(convoy, web, case).stderr
    assert shown.index("OSError: no resolver") < shown.index("b failed")
    assert "\n1\n2\n" in Path(re.search(r"/\S+\.log", shown)[0]).read_text()


@pytest.mark.journey
@pytest.mark.parametrize(
    ("condition", "is_kept"),
    [
        (b"true", False),
        (b"bash -c ': < /dev/tcp/127.0.0.1/6379'", True),
        (b"test -z $REDIS_URL || bash -c ': < /dev/tcp/127.0.0.1/6379'", True),
        (b'test -n "$REDIS_URL"', True),
    ],
    ids=["unused", "skipped without it", "used if named", "needs its variable"],
)
def test_init_keeps_a_detected_service_only_if_it_makes_a_difference(convoy, web, condition, is_kept):
    commit(web, {"compose.yaml": b"services: {cache: {image: redis}}"})
    done = init_with_cases(convoy, web, condition + b""" && echo '<testcase name="b"/>'""")
    assert ("services" in tomllib.loads((web / "convoy.toml").read_text())) == is_kept, done.stderr

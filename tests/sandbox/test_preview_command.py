"""`convoy shell --start` leads into the real sandbox."""

import http.client
import os
import re
import signal
import sys
from contextlib import closing

import pytest

from tests.support.processes.command_line import SECONDS, Command
from tests.support.processes.fleets import until
from tests.support.samples.git_repos import repository
from tests.support.samples.web_app import APP

SERVE = f"{sys.executable} app.py"
SETTINGS = f"""
prepare = "echo installed > page"
[services.cache]
start = "{SERVE} 127.0.0.1 2000"
ready = "{sys.executable} -c 'import socket; socket.create_connection((None, 2000))'"
"""


@pytest.fixture
def start(tmp_path):
    repo = repository(tmp_path / "shop", {"app.py": APP, ".gitignore": b"page\n.env\n"})

    def start(settings, *options):
        (repo / "convoy.toml").write_text(settings)
        environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
        return Command(repo, ["shell", "--start", "--ref", "HEAD", *options], environment)

    return start


def get(host):
    port = int(host.rpartition(":")[2])
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=SECONDS)) as connection:
        connection.request("GET", "/", headers={"Host": host})
        answer = connection.getresponse()
        return answer.read() if answer.status == 200 else answer.status


def test_each_port_of_the_application_is_served_and_none_of_a_service(start):
    command = start(f'start = "{SERVE} ::1 5173 & {SERVE} 0.0.0.0 $PORT"\n{SETTINGS}')
    try:
        until(lambda: "//5173." in command.output() or command.has_ended(), command.errors, SECONDS)
        assert not command.has_ended(), command.errors()
        main, other = re.findall(r"http://(.+)/", command.output())
        assert get(main) == get(other) == b"installed\n"
        assert get(f"2000.{main}") == 503
        port = main.rpartition(":")[2]
        for name in ("127.0.0.1", "localhost", "app-0.localhost"):
            assert get(f"{name}:{port}") == 403
        command.signal(signal.SIGINT)
        assert "Traceback" not in command.end().stderr
    finally:
        command.kill()


def test_a_failing_or_missing_command_is_reported(start):
    failed = start('start = "cat missing; exit 7"').end()
    assert (failed.returncode, failed.stdout) == (7, "")
    assert "No such file" in failed.stderr
    missing = start("").end()
    assert missing.returncode == 2
    assert "start = " in missing.stderr


def test_only_the_application_gets_a_file_and_only_on_request(start, tmp_path):
    secret = "made-up-for-development"
    (tmp_path / "shop/.env").write_text(f"SHOP_KEY={secret}\n")
    settings = """
    prepare = "cat .env > page; echo OTHER_KEY=example > .env; echo BUILD_KEY is not set"
    start = "set -u; . ./.env; echo key $SHOP_KEY, prepared $(cat page)."
    """
    given = start(settings, "--share", ".env").end()
    assert given.returncode == 0, given.stderr
    assert f"key {secret}, prepared .\n" in given.stderr
    assert "lacks" not in given.stderr
    stored = (file for file in (tmp_path / ".cache").rglob("*") if file.is_file())
    assert {secret.encode() in file.read_bytes() for file in stored} == {False}

    before, _, after = start(settings).end().stderr.partition("$ set -u")
    assert "lacks your ignored file '.env'" in before
    assert "lacks the variable SHOP_KEY and your ignored file '.env'.\nAdd `--share .env`" in after


def test_a_variable_is_named_while_the_application_keeps_running(start):
    command = start(f"start = \"printf %s_KEY SHOP; echo ' is not set'; {SERVE} 127.0.0.1 $PORT\"")
    try:
        until(lambda: "lacks the variable SHOP_KEY" in command.errors(), command.errors, SECONDS)
        assert not command.has_ended()
    finally:
        command.kill()


def test_a_plain_shell_takes_no_file(tmp_path):
    refused = Command(tmp_path, ["shell", "--share", ".env", "true"], {"HOME": str(tmp_path)}).end()
    assert refused.returncode == 2
    assert "Add --start" in refused.stderr

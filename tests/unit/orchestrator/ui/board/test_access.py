"""Who gets an answer from the board. Its Redis is away, so a request that is let in gets 503."""

import http.client
import os
import socket
import stat
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import replace

import pytest

from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.ui.board.background import in_background
from codeconvoy.orchestrator.ui.board.listening import (
    LINK_FILE,
    PREFERRED_LINK_FILE,
    announced,
    announced_link,
    listening,
)
from codeconvoy.orchestrator.ui.board.pictures import PICTURE_ROUTE
from codeconvoy.orchestrator.ui.board.server import ACTIONS, MAX_REQUEST_BYTES, VIEWS
from tests.support.processes.command_line import Command
from tests.support.servers.ports import CLOSED, reserve_port
from tests.support.waits import WAIT_SECONDS

TOKEN = "a-token"
BEARER = {"Authorization": f"Bearer {TOKEN}"}
LET_IN = 503


@contextmanager
def board(directory, on_use=lambda: None, **options):
    settings = load_settings(
        data=directory, kafka=CLOSED, redis=f"redis://:hunter2hunter2@{CLOSED}/0", board_token=TOKEN
    )
    with listening(settings, **options) as opened, in_background(replace(opened, on_use=on_use)):

        def ask(method, path, body=None, **headers):
            connection = http.client.HTTPConnection(*opened.listener.getsockname(), timeout=WAIT_SECONDS)
            try:
                connection.request(method, path, body, headers)
                answer = connection.getresponse()
                return answer.status, answer.headers, answer.read().decode()
            finally:
                connection.close()

        ask.origin = opened.link.origin
        yield ask


@pytest.fixture(scope="module")
def ask(tmp_path_factory):
    with board(tmp_path_factory.mktemp("data"), allowed_hosts=("Convoy.example",)) as ask:
        yield ask


def filled(route):
    return route.replace("{path:.+}", "a").format(job="j", task="t", workspace="w", change=1, blob="b")


@pytest.mark.extended
def test_every_view_and_action_needs_the_token(ask):
    for method, routes in (("GET", [*VIEWS, PICTURE_ROUTE]), ("POST", ACTIONS)):
        for path in map(filled, routes):
            assert ask(method, path, Origin=ask.origin)[0] == 401
            assert (
                ask(method, f"{path}?token=wr%C3%B6ng", Origin=ask.origin, Authorization="Bearer no")[0]
                == 401
            )
            status, _, text = ask(method, path, **BEARER)
            assert status == LET_IN
            assert "Redis" in text
            assert "hunter2" not in text
    assert ask("GET", "/", Accept="text/event-stream")[0] == 401


def test_the_token_in_a_link_is_exchanged_for_a_cookie(ask):
    status, headers, _ = ask("GET", f"/jobs/j?tasks=open&token={TOKEN}")
    assert (status, headers["Location"]) == (303, "/jobs/j?tasks=open")
    cookie = headers["Set-Cookie"]
    assert "HttpOnly" in cookie
    assert "SameSite" in cookie
    assert TOKEN not in cookie
    assert ask("GET", "/", Cookie=cookie.partition(";")[0])[0] == LET_IN
    assert ask("GET", "/", Cookie=cookie.partition(";")[0] + "0")[0] == 401
    assert not ask("GET", f"//other.example/?token={TOKEN}")[1]["Location"].startswith("//")


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("localhost:1", LET_IN),
        ("[::1]", LET_IN),
        ("convoy.example", LET_IN),
        ("localhost.example", 403),
        ("[", 403),
    ],
)
def test_only_known_hosts_are_served(ask, host, status):
    assert ask("GET", "/", Host=host, **BEARER)[0] == status


def test_livez_answers_any_host_without_a_token(ask):
    assert ask("GET", "/livez", Host="10.1.2.3:8080")[::2] == (200, "ok\n")


def test_only_the_board_itself_can_send_a_form(ask):
    cookie = ask("GET", f"/?token={TOKEN}")[1]["Set-Cookie"].partition(";")[0]
    for origin in ({"Origin": "http://127.0.0.1:1"}, {"Origin": "null"}, {}):
        assert ask("POST", "/jobs/j/cancel", Cookie=cookie, **origin)[0] == 403
    assert ask("POST", "/jobs/j/cancel", Cookie=cookie, Origin=ask.origin)[0] == LET_IN
    assert (
        ask("POST", "/jobs/j/cancel", Cookie=cookie, Origin="https://convoy.example", Host="convoy.example")[
            0
        ]
        == LET_IN
    )
    assert ask("GET", "/jobs/j/cancel", Cookie=cookie)[0] == 405
    assert ask("POST", "/new", b"goals=%ff", **BEARER)[0] == 400


def test_only_a_visitor_with_the_token_keeps_the_fleet_and_an_open_tab_does_not(tmp_path):
    uses = []
    with board(tmp_path, on_use=lambda: uses.append("used")) as ask:
        for path in ("/", "/in-use", "/livez", "/static/board.js"):
            ask("GET", path)
        ask("HEAD", "/", Accept="text/event-stream", **BEARER)
        assert uses == []
        for path in ("/", "/in-use"):
            ask("GET", path, **BEARER)
        assert len(uses) == 2


@pytest.mark.parametrize(
    ("size", "ending", "status"),
    [(9, b"\r\n--b--\r\n", LET_IN), (9, b"", 400), (MAX_REQUEST_BYTES, b"\r\n--b--\r\n", 400)],
)
def test_an_upload_must_be_whole_and_within_the_limit(ask, size, ending, status):
    start = b'--b\r\nContent-Disposition: form-data; name="attach-1"; filename="a.png"\r\n\r\n'
    headers = BEARER | {"Content-Type": "multipart/form-data; boundary=b"}
    assert ask("POST", "/new", start + bytes(size) + ending, **headers)[0] == status


def test_every_answer_forbids_inline_code_and_frames(ask):
    for path, headers in (("/", {}), ("/", BEARER), ("/nothing", BEARER), ("/static/board.js", {})):
        policy = ask("GET", path, **headers)[1]["Content-Security-Policy"]
        assert "default-src 'none'" in policy
        assert "frame-ancestors 'none'" in policy
        assert "unsafe" not in policy


@pytest.mark.extended
def test_a_read_only_board_refuses_every_action(tmp_path):
    with board(tmp_path, is_read_only=True) as ask:
        assert {ask("POST", filled(route), **BEARER)[0] for route in ACTIONS} == {403}


def test_links_lead_to_the_users_board_while_it_runs_and_then_to_the_fleets(tmp_path):
    settings = load_settings(data=tmp_path)
    with listening(settings) as of_fleet, listening(settings) as of_user, announced(of_fleet):
        with announced(of_user, PREFERRED_LINK_FILE):
            assert announced_link(tmp_path) == of_user.link
        assert announced_link(tmp_path) == of_fleet.link


def test_a_link_is_announced_to_its_owner_while_the_board_runs(tmp_path):
    settings = load_settings(data=tmp_path)
    with listening(settings) as first, listening(settings) as second, announced(first):
        with announced(second):
            assert first.token != second.token
            assert first.token in announced_link(tmp_path).to()
        assert announced_link(tmp_path) == first.link
        assert stat.S_IMODE((tmp_path / LINK_FILE).stat().st_mode) == 0o600
    assert announced_link(tmp_path) is None


def test_a_board_keeps_its_link_unless_another_program_has_taken_the_port(tmp_path, monkeypatch):
    create_server = socket.create_server
    reserved = [reserve_port() for _ in range(3)]

    def create_on_reserved_port(address, **options):
        """Another test could be given a port that is free between two boards."""
        host, port = address
        return create_server((host, port or reserved.pop()), **options)

    monkeypatch.setattr(socket, "create_server", create_on_reserved_port)
    settings = load_settings(data=tmp_path)
    with listening(settings) as first:
        address = first.listener.getsockname()
    with listening(settings, is_read_only=True) as other, listening(settings) as again:
        assert again.link == first.link
        assert other.token != first.token
    with socket.create_server(address), listening(settings) as moved:
        assert moved.token != first.token
    with listening(settings) as again:
        assert again.link == moved.link
    assert {stat.S_IMODE(path.stat().st_mode) for path in tmp_path.glob("board-*")} == {0o600}


@pytest.mark.extended
def test_a_port_in_use_and_a_url_as_a_host_are_refused(tmp_path):
    with listening(load_settings(data=tmp_path)) as taken:
        port = str(taken.listener.getsockname()[1])
        for arguments, said in (
            (("--port", port), "in use"),
            (("--allowed-host", "https://a.example"), "host name"),
        ):
            done = Command(tmp_path, ["board", *arguments], os.environ).end()
            assert done.returncode == 2
            assert said in done.stderr


@pytest.mark.extended
def test_a_board_without_visitors_loads_no_web_server():
    script = (
        "import sys\n"
        "from codeconvoy.orchestrator.ui.cli import boards\n"
        "from codeconvoy.orchestrator.ui.cli.commands import board, jobs, run\n"
        "with boards.fleet_board(boards.load_settings(), print): pass\n"
        "sys.exit(sorted({'aiohttp', 'jinja2'} & set(sys.modules)) or 0)"
    )
    subprocess.run([sys.executable, "-c", script], check=True)

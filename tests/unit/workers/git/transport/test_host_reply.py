"""Real git against hosts that refuse, fail or go silent. Their words suggest the opposite."""

import os
import socketserver
from contextlib import contextmanager
from threading import Event, Thread

import pytest

from codeconvoy.schemas.errors import DoubtfulRefusal, NoAccess, NoAnswer
from codeconvoy.workers.git.remote.push import push, push_arguments
from codeconvoy.workers.git.remote.transfer import GitServer
from codeconvoy.workers.git.source import open_source, remote_refs_of
from codeconvoy.workers.git.transport import silence
from codeconvoy.workers.git.transport.command import GitFailed, git
from codeconvoy.workers.git.transport.host_reply import HostReply
from codeconvoy.workers.machine import run_program
from tests.support.samples.git_repos import repository
from tests.support.waits import WAIT_SECONDS

pytestmark = pytest.mark.extended


@pytest.fixture
def clone(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    return repository(tmp_path / "shop", {"a": b"a"}, bare=True)


def packet(line):
    return b"%04x%s" % (len(line) + 4, line)


def response(status, body, kind=b"text/plain"):
    head = b"HTTP/1.0 %d X\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n"
    return head % (status, kind, len(body)) + body


REFS = packet(b"1" * 40 + b" refs/heads/main\0report-status\n") + b"0000"


@contextmanager
def host(scheme, answer):
    """Yield the URL of a server that answers once on each connection, and is silent after that."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            if reply := answer(self.request.recv(65536)):
                self.wfile.write(reply)
                self.rfile.read()

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"{scheme}://127.0.0.1:{server.server_address[1]}/shop"
        finally:
            server.shutdown()


def transfers(url):
    return ["fetch", "--", url, "main"], push_arguments(url, "new", None, "HEAD")


def reply_to(clone, arguments):
    with pytest.raises(GitFailed) as raised:
        git(clone, arguments)
    return raised.value.reply


@pytest.mark.parametrize(
    ("scheme", "answer", "expected"),
    [
        ("http", response(503, b"backend not found"), HostReply.DOWN),
        ("http", response(429, b"Permission denied"), HostReply.DOWN),
        ("http", response(401, b"timed out"), HostReply.REFUSED),
        ("http", response(403, b"try again"), HostReply.REFUSED),
        ("http", response(404, b"unreachable"), HostReply.REFUSED),
        ("http", b"", HostReply.DOWN),
        ("git", packet(b"ERR connection refused"), HostReply.REFUSED),
        ("git", b"", HostReply.DOWN),
    ],
)
def test_the_first_answer_is_judged_by_its_status(clone, scheme, answer, expected):
    with host(scheme, lambda request: answer) as url:
        assert [reply_to(clone, arguments) for arguments in transfers(url)] == [expected] * 2


@pytest.mark.parametrize(
    ("answer", "expected"),
    [(response(413, b""), HostReply.REFUSED), (response(502, b""), HostReply.DOWN), (b"", HostReply.SOUND)],
)
def test_a_push_that_fails_after_the_listing(clone, answer, expected):
    body = packet(b"# service=git-receive-pack\n") + b"0000" + REFS
    listing = response(200, body, b"application/x-git-receive-pack-advertisement")
    with host("http", lambda request: listing if request.startswith(b"GET") else answer) as url:
        assert reply_to(clone, transfers(url)[1]) is expected


@pytest.mark.parametrize(("status", "expected"), [(255, HostReply.DOWN), (1, HostReply.REFUSED)])
def test_a_failure_of_ssh_differs_from_one_of_its_command(clone, monkeypatch, status, expected):
    monkeypatch.setenv("GIT_SSH_COMMAND", f"sh -c 'exit {status}'")
    assert [reply_to(clone, arguments) for arguments in transfers("host.test:shop")] == [expected] * 2


def test_silence_in_the_middle_of_a_transfer_is_an_outage(clone, monkeypatch):
    monkeypatch.setattr(run_program, "WATCH_SECONDS", 0.05)
    monkeypatch.setattr(silence, "SILENT_SECONDS", 0.2)
    with host("git", lambda request: REFS) as url:
        for arguments in transfers(url):
            with pytest.raises(NoAnswer, match="was silent"):
                git(clone, arguments, deadline=20)


def test_a_push_ends_if_the_server_stalls_after_asking_for_a_login(clone, monkeypatch):
    monkeypatch.setattr(run_program, "WATCH_SECONDS", 0.05)
    monkeypatch.setattr(silence, "SILENT_SECONDS", 0.2)
    has_ended = Event()

    def answer(request):
        if b"Authorization" in request:
            has_ended.wait(WAIT_SECONDS)
        return b'HTTP/1.0 401 No\r\nWWW-Authenticate: Basic realm="git"\r\nContent-Length: 0\r\n\r\n'

    with host("http", answer) as url:
        with pytest.raises(NoAnswer, match="was silent"):
            git(clone, transfers(url.replace("://", "://bot:expired@"))[1], deadline=20)
        has_ended.set()


def test_a_process_that_reads_is_not_silent(monkeypatch):
    monkeypatch.setattr(silence, "SILENT_SECONDS", 0)
    watch = silence.SilenceWatch("fetch")
    assert [watch.check(os.getpid()) for _ in range(3)] == [None] * 3  # each check reads files


def test_a_missing_page_may_come_from_the_proxy_of_a_restarting_host(clone):
    with host("http", lambda request: response(404, b"")) as url, pytest.raises(DoubtfulRefusal):
        remote_refs_of(url)


def test_a_missing_page_after_the_greeting_is_doubtful_although_git_words_it_differently(clone):
    body = packet(b"version 2\n") + packet(b"ls-refs\n") + b"0000"
    greeting = response(200, body, b"application/x-git-upload-pack-advertisement")
    with (
        host("http", lambda request: greeting if request.startswith(b"GET") else response(404, b"")) as url,
        pytest.raises(DoubtfulRefusal),
    ):
        remote_refs_of(url)


def test_a_push_that_the_server_cannot_unpack_may_meet_a_full_disk(clone, tmp_path):
    server = repository(tmp_path / "server", {"b": b"b"}, bare=True)
    git(server, ["config", "receive.maxInputSize", "1"])
    source = open_source(str(clone), "HEAD", tmp_path)
    with pytest.raises(DoubtfulRefusal):
        push(source, server.as_uri(), "new", None, source.commit)
    with pytest.raises(DoubtfulRefusal):
        GitServer(server.as_uri()).push(source, "new", None, source.commit)


def test_another_worker_may_have_access_to_the_remote_of_a_pull_request(clone, tmp_path):
    with host("http", lambda request: response(403, b"")) as url, pytest.raises(NoAccess) as raised:
        GitServer(url).branches(open_source(str(clone), "HEAD", tmp_path))
    assert raised.type is NoAccess

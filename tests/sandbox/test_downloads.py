"""An agent without internet access downloads packages, and does nothing else on the network."""

import asyncio
import os
import shlex
import shutil
import socket
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import trustme

from codeconvoy.workers.ecosystems.catalog import detect_kinds
from codeconvoy.workers.ecosystems.mirrors import WebOrigin
from codeconvoy.workers.sandbox import addresses, web_proxy
from codeconvoy.workers.sandbox.downloads import DownloadRules, has_project_file
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess
from codeconvoy.workers.snapshots.update import with_edits
from tests.support.servers.registry import GO_MODULE, LOGIN, PASSWORD, serve_registry
from tests.support.worlds.preparing import Project, plant

_REQUEST = """
import sys, urllib.error, urllib.request
method, url, *headers = sys.argv[1:]
body = None if method == "GET" else b"x" * 300_000
request = urllib.request.Request(url, body, dict(one.split(":") for one in headers), method=method)
try:
    response = urllib.request.urlopen(request)
except urllib.error.HTTPError as error:
    response = error
print(response.status, response.read().decode().strip())
"""
_PIPELINED = """
import socket, sys
with socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as one:
    rest = b" /repo/dep HTTP/1.1\\r\\nHost: x\\r\\n\\r\\n"
    one.sendall(b"GET" + rest + b"PUT" + rest)
    print(one.makefile().read())
"""
PYPROJECT = '[project]\nname = "shop"\nversion = "1"\nrequires-python = ">=3.9"\ndependencies = []\n'
POETRY = (
    '[tool.poetry]\npackage-mode = false\n[[tool.poetry.source]]\nname = "ours"\nurl = "URL/repo/simple"\n'
)


def request(*arguments):
    return shlex.join((sys.executable, "-c", _REQUEST, *arguments))


@pytest.fixture
def authority():
    return trustme.CA()


@pytest.fixture
def name(monkeypatch):
    """A name that only the worker resolves. Go uses no proxy for addresses of the loopback."""
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *rest: resolve("127.0.0.2", *rest))
    return "registry.test"


def project_with(root, authority, files=None, home=None, program="sh", **variables):
    project = Project(root, {name: text.encode() for name, text in (files or {"a": ""}).items()})
    plant(project.home, {"company.pem": authority.cert_pem.bytes().decode(), **(home or {})})
    folders = [Path(shutil.which(program)).parent, *os.environ["PATH"].split(":")]
    rustup = os.environ.get("RUSTUP_HOME") or os.path.expanduser("~/.rustup")
    project.use(*folders, SSL_CERT_FILE=f"{project.home}/company.pem", RUSTUP_HOME=rustup, **variables)
    return project


def manager(program, mark, **fields):
    return pytest.param(program, fields, marks=mark, id=program)


@pytest.mark.parametrize(
    ("program", "case"),
    [
        manager(
            "npm",
            pytest.mark.node,
            files={"package.json": '{"name": "shop"}'},
            home={".npmrc": "registry=URL/repo/"},
            add="npm install dep",
            lock="package-lock.json",
            prepare="npm ci",
            check="node -e 'require(\"dep\")'",
        ),
        manager(
            "uv",
            pytest.mark.uv,
            files={"pyproject.toml": PYPROJECT},
            home={".config/uv/uv.toml": '[[index]]\nurl = "URL/repo/simple"\ndefault = true'},
            add="uv add dep",
            lock="uv.lock",
            prepare="uv sync --locked",
            check="uv run -q python -c 'import dep'",
        ),
        manager(
            "poetry",
            pytest.mark.poetry,
            files={"pyproject.toml": PYPROJECT + POETRY},
            home={".pip/pip.conf": "[global]\nindex-url=URL/repo/simple"},
            add="poetry add dep",
            lock="poetry.lock",
            prepare="poetry install",
            check="poetry run python -c 'import dep'",
        ),
        manager(
            "go",
            pytest.mark.go,
            files={
                "go.mod": "module shop\n\ngo 1.16\n",
                "main.go": f'package main\nimport _ "{GO_MODULE}"\nfunc main() {{}}\n',
            },
            home={".config/go/env": "GOPROXY=URL/repo\nGOSUMDB=off"},
            add=f"go get {GO_MODULE}",
            lock="go.sum",
            prepare="go mod download",
            check=f"grep -oh installed $(go list -f '{{{{.Dir}}}}' {GO_MODULE})/dep.go",  # no slow build
        ),
        manager(
            "cargo",
            pytest.mark.cargo,
            files={
                "Cargo.toml": '[package]\nname = "shop"\nversion = "1.0.0"\nedition = "2021"\n',
                "src/main.rs": 'fn main() { println!("{}", dep::WORD) }',
            },
            home={
                ".cargo/config.toml": '[source.crates-io]\nreplace-with = "ours"\n'
                '[source.ours]\nregistry = "sparse+URL/repo/index/"'
            },
            add="cargo add dep && cargo fetch",
            lock="Cargo.lock",
            prepare="cargo fetch --locked",
            check="cargo run -q --locked",
        ),
    ],
)
def test_an_agent_adds_a_dependency_and_the_check_has_it(
    tmp_path, monkeypatch, authority, name, program, case
):
    # Go's check compiles nothing, so it needs no build of the standard library.
    monkeypatch.setattr("codeconvoy.workers.checks.snapshot_commands.TOOLCHAIN_BUILDS", ())
    with serve_registry(authority, login=LOGIN, name=name) as registry:
        files, home = (
            {path: text.replace("URL", registry.url) for path, text in case[part].items()}
            for part in ("files", "home")
        )
        home[".netrc"] = f"machine {name} login me password {PASSWORD}"
        project = project_with(tmp_path, authority, files, home, program)
        run = project.as_agent(f"{case['add']} && env > ~/env && ! grep -r {PASSWORD} ~ .")
        lock = {edit.path: edit.content for edit in run.made.edits}[case["lock"]]
        assert b"dep" in lock
        assert b"127.0.0.1" not in lock
        assert run.failures == []
        edited = with_edits(project.tree(), run.made.edits)
        assert project.check(case["check"], case["prepare"], edited) == "installed"


@pytest.mark.uv
@pytest.mark.parametrize("has_own_index", [False, True])
def test_uv_installs_from_the_index_of_pip_unless_it_has_its_own(tmp_path, authority, name, has_own_index):
    with serve_registry(authority, login=LOGIN, name=name) as registry:
        index = f"{registry.url}/repo/simple".replace("://", f"://me:{PASSWORD}@")
        variables = {"PIP_INDEX_URL": index, "PIP_FIND_LINKS": str(tmp_path / "gone")}
        if has_own_index:
            variables = {"PIP_NO_INDEX": "1", "UV_DEFAULT_INDEX": index}
        project = project_with(tmp_path, authority, {"requirements.txt": "dep"}, program="uv", **variables)
        [kind] = detect_kinds(project.tree().project_files)
        check = f"! grep -r {PASSWORD} ~ && cat .venv/lib/*/site-packages/dep-*/INSTALLER"
        assert project.check(check, kind.fast_prepare) == "uv"


@pytest.mark.parametrize("host", ["127.0.0.1", "127.0.0.2"])  # reached by a port of its own, and by the proxy
@pytest.mark.parametrize("has_tls", [False, True])
def test_nothing_can_be_published(tmp_path, authority, host, has_tls):
    with serve_registry(authority if has_tls else None, host) as registry:
        project = project_with(tmp_path, authority, PIP_INDEX_URL=f"{registry.url}/repo/simple")
        url = f"{registry.url}/repo/dep"
        uploads = [request(method, url, "Authorization:its-own") for method in ("PUT", "POST", "DELETE")]
        run = project.as_agent("; ".join((*uploads, request("GET", url, "X-HTTP-Method-Override:PUT"))))
    assert [line[:3] for line in run.output.splitlines()] == ["403", "403", "403", "200"]
    assert run.output.count("may only download") == 3
    [(method, _, headers)] = registry.requests
    assert method == "GET"
    assert "X-HTTP-Method-Override" not in headers


def test_no_second_request_follows_a_download(tmp_path, authority):
    with serve_registry(host="127.0.0.1") as registry:
        project = project_with(tmp_path, authority, PIP_INDEX_URL=registry.url)
        run = project.as_agent(shlex.join((sys.executable, "-c", _PIPELINED, str(registry.server_port))))
    assert "Connection: close" in run.output
    assert [method for method, _, _ in registry.requests] == ["GET"]


@pytest.mark.parametrize("has_tls", [False, True])
def test_another_server_is_refused_until_the_setting_names_it(tmp_path, authority, monkeypatch, has_tls):
    async def as_if_public(host, *rest, **options):
        return host

    monkeypatch.setattr(web_proxy, "permitted_address", as_if_public)
    with serve_registry(authority if has_tls else None) as other:
        project = project_with(tmp_path, authority, {".npmrc": f"registry={other.url}"})
        run = project.as_agent(request("GET", f"{other.url}/repo/dep"))
        [reason] = run.failures
        assert other.url in reason
        assert "CONVOY_SANDBOX_MIRRORS" in reason
        assert (run.output, other.requests) == (f"403 codeconvoy: {reason}", [])
        project.use(settings={"mirrors": [other.url]}, SSL_CERT_FILE=f"{project.home}/company.pem")
        assert project.as_agent(request("GET", f"{other.url}/repo/dep")).output.startswith("200")


def test_a_refused_name_is_not_looked_up(tmp_path, authority, monkeypatch):
    names = []

    async def look_up(host):
        names.append(host)
        raise OSError

    monkeypatch.setattr(addresses, "_look_up", look_up)
    run = project_with(tmp_path, authority).as_agent(request("GET", "https://a-secret.invalid/"))
    assert (run.output[:3], names) == ("403", [])


def test_a_redirect_allows_one_file_and_gets_no_login(tmp_path, authority, monkeypatch):
    with serve_registry(authority, login=LOGIN) as registry, serve_registry(authority) as cdn:
        registry.redirects["/repo/large"] = f"{cdn.url}/repo/dep"
        project = project_with(
            tmp_path, authority, PIP_INDEX_URL=registry.url.replace("//", f"//me:{PASSWORD}@")
        )
        script = (
            f"{request('GET', f'{registry.url}/repo/large')}; {request('GET', f'{cdn.url}/repo/simple/dep/')}"
        )
        assert "is not a public web server" in project.as_agent(script).output
        monkeypatch.setattr(web_proxy, "permitted_address", lambda host, *_, **__: asyncio.sleep(0, host))
        assert [line[:3] for line in project.as_agent(script).output.splitlines()] == ["200", "403"]
    assert [(path, headers["Authorization"]) for _, path, headers in cdn.requests] == [("/repo/dep", None)]


def test_the_workers_setting_turns_downloads_off(tmp_path, authority):
    with serve_registry() as registry:
        project = project_with(tmp_path, authority, PIP_INDEX_URL=registry.url)
        project.preparations.policy = replace(project.preparations.policy, agent_downloads=False)
        download = request("GET", f"{registry.url}/repo/dep")
        run = project.as_agent(download)
        assert "CONVOY_AGENT_DOWNLOADS" in run.output
        assert "CONVOY_AGENT_DOWNLOADS" in run.failures[0]
        assert registry.requests == []
        assert project.check("cat page", f"{download} > page").startswith("200")


@pytest.mark.node
def test_npm_shows_why_it_was_refused(tmp_path, authority, name):
    with serve_registry(authority, name=name) as other:
        project = project_with(tmp_path, authority, program="npm")
        assert "CONVOY_SANDBOX_MIRRORS" in project.as_agent(f"! npm view dep --registry {other.url}").output


@pytest.mark.parametrize(
    ("method", "url", "target", "is_allowed"),
    [
        ("GET", "https://pypi.org", "/simple/httpx/", True),
        ("HEAD", "https://files.pythonhosted.org", "/packages/x.whl", True),
        ("POST", "https://registry.npmjs.org", "/-/npm/v1/security/advisories/bulk", True),
        ("POST", "https://registry.npmjs.org", "/-/v1/login?/git-upload-pack", False),
        ("PUT", "https://registry.npmjs.org", "/x/git-upload-pack", False),
        ("PUT", "https://crates.io", "/api/v1/crates/new", False),
        ("GET", "https://pypi.org:8443", "/", False),
        ("GET", "https://pypi.org.example.test", "/", False),
    ],
)
def test_public_registries_need_no_setting(method, url, target, is_allowed):
    rules = DownloadRules(WebAccess(), AsyncMock(return_value=True), is_enabled=True)
    asyncio.run(rules.look_for_language(WebOrigin.of(url)))
    assert (not rules.judge_request(method, WebOrigin.of(url), target)) is is_allowed


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        ("web/package.json", ["registry.npmjs.org"]),
        ("tools/report.py", ["pypi.org"]),
        ("go.mod", ["proxy.golang.org"]),
        ("composer.json", ["api.github.com"]),
        (".venv/lib/dep.py", []),
    ],
)
def test_only_the_registries_of_the_projects_languages_are_open(tmp_path, file, expected):
    plant(tmp_path, {file: ""})
    rules = DownloadRules(
        WebAccess(), partial(asyncio.to_thread, has_project_file, tmp_path), is_enabled=True
    )
    hosts = ("registry.npmjs.org", "pypi.org", "proxy.golang.org", "api.github.com")
    origins = [WebOrigin.of(f"https://{host}") for host in hosts]
    for origin in origins:
        asyncio.run(rules.look_for_language(origin))
    assert [origin.host for origin in origins if not rules.judge_server(origin)] == expected


def test_an_agent_with_a_subscription_reaches_its_vendor_unread_and_no_other_server(tmp_path, authority):
    with serve_registry(authority) as vendor, serve_registry(authority) as other:
        project = project_with(tmp_path, authority)
        # It trusts only the vendor's authority, so it would notice if the worker decrypted the connection.
        pinned = f"echo '{authority.cert_pem.bytes().decode()}' > /tmp/ca; "
        pinned += "SSL_CERT_DIR=/none SSL_CERT_FILE=/tmp/ca"
        script = f"{pinned} {request('GET', f'{vendor.url}/v1')}; {request('GET', f'{other.url}/v1')}"
        output = project.as_agent(script, [vendor.url]).output
    assert (len(vendor.requests), other.requests) == (1, [])
    assert output.splitlines()[-1].startswith("403 codeconvoy:")


def test_wget_gets_the_same_certificates_as_other_programs(tmp_path, authority):
    run = project_with(tmp_path, authority).as_agent('echo "$SSL_CERT_FILE"; cat "$SYSTEM_WGETRC"')
    bundle, setting = run.output.splitlines()
    assert setting == f"ca_certificate={bundle}"

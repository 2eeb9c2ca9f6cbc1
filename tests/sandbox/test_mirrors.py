"""`prepare` downloads from the user's mirrors, and their logins stay with the worker."""

import asyncio
import contextlib
import json
import re
import select
import shutil
import socket
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest.mock import ANY, AsyncMock

import pytest
import trustme

from codeconvoy.schemas.errors import AgentError, Outage
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.preflight.preflight import run_preflight
from codeconvoy.workers.checks.runs.install_outages import InstallOutages
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.ecosystems.mirrors import Mirror, WebOrigin, basic_login
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess
from tests.support.servers.registry import LOGIN, PASSWORD, WHEEL, wheel
from tests.support.worlds.preparing import Project, plant

GET = f"{sys.executable} -c 'import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read().decode())'"
POM = "<project><modelVersion>4.0.0</modelVersion>{}<packaging>pom</packaging></project>"
PARENT = "<groupId>g</groupId><artifactId>parent</artifactId><version>1</version>"


PAGES = {
    "/repo/simple/dep/": f'<a href="../../packages/{WHEEL}">{WHEEL}</a>'.encode(),
    f"/repo/packages/{WHEEL}": wheel(),
    "/repo/dep": json.dumps(
        {"name": "dep", "dist-tags": {"latest": "1.2.3"}, "versions": {"1.2.3": {"version": "1.2.3"}}}
    ).encode(),
    "/repo/g/parent/1/parent-1.pom": POM.format(PARENT).encode(),
}


class Repository(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(self.headers)
        page = PAGES.get(self.path.removeprefix("http://mirror.test"), b"")
        status = 401 if self.headers["Authorization"] != LOGIN else 200 if page else 404
        self.send_response(503 if self.server.is_down else status)
        self.send_header("Content-Type", "text/html")
        self.send_header("Content-Length", str(len(page)))
        self.end_headers()
        self.wfile.write(page)

    def do_CONNECT(self):
        """Act as a company's proxy, for which every name leads to the mirror."""
        self.server.requests.append(self.headers)
        with socket.create_connection(self.server.mirror) as mirror, contextlib.suppress(OSError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {mirror: self.connection, self.connection: mirror}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                other[ready].sendall(data)


@contextlib.contextmanager
def serving(authority=None, host="127.0.0.1"):
    with ThreadingHTTPServer((host, 0), Repository) as server:
        server.requests, server.url = [], f"{'https' if authority else 'http'}://{host}:{server.server_port}"
        server.is_down = False
        if authority:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            authority.issue_cert(host, "mirror.test").configure_cert(context)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.fixture
def project(tmp_path):
    return Project(
        tmp_path, {"pom.xml": POM.format(f"<parent>{PARENT}</parent><artifactId>a</artifactId>").encode()}
    )


@pytest.fixture
def authority(project):
    made = trustme.CA()
    made.cert_pem.write_to_path(project.home / "company.pem")
    return made


@pytest.fixture
def proxy(authority):
    with serving(authority) as mirror, serving() as server:
        server.mirror = mirror.server_address
        yield server


def use_proxy(project, proxy, *programs, **variables):
    folders = [Path(shutil.which(name)).parent for name in programs]
    url = proxy.url.replace("//", "//proxy:word@")
    project.use(*folders, ALL_PROXY=url, SSL_CERT_FILE=f"{project.home}/company.pem", **variables)


@pytest.mark.parametrize("host", ["127.0.0.1", "127.0.0.2"])  # reached by a port of its own, and by the proxy
@pytest.mark.parametrize("has_tls", [False, True])
def test_pip_installs_from_a_private_mirror(project, authority, host, has_tls):
    with serving(authority if has_tls else None, host) as mirror:
        url = mirror.url.replace("//", f"//me:{PASSWORD}@")
        plant(project.home, {".pip/pip.conf": f"[global]\nindex-url={url}/repo/simple\ncert=~/company.pem"})
        project.use(PIP_DISABLE_PIP_VERSION_CHECK="1")
        install = f"{sys.executable} -m pip install --retries 0 --target ~/deps dep && env > ~/env"
        assert (
            project.check(f"{sys.executable} ~/deps/dep.py; ! grep -r {PASSWORD} ~", install) == "installed"
        )


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_the_workers_proxy_is_used_with_its_login(project, proxy, scheme):
    use_proxy(project, proxy, settings={"mirrors": [f"{scheme}://me:{PASSWORD}@mirror.test/repo"]})
    assert "1.2.3" in project.check("cat page", f"{GET} {scheme}://mirror.test/repo/dep > page")
    assert [one["Proxy-Authorization"] for one in proxy.requests] == [basic_login("proxy", "word")]


@pytest.mark.node
def test_npm_reaches_a_mirror_with_a_login(project, proxy):
    npmrc = "registry=https://mirror.test/repo/\n//mirror.test/:_auth=${AUTH}\nupdate-notifier=false"
    plant(project.home, {".npmrc": npmrc})
    use_proxy(project, proxy, "npm", AUTH=LOGIN.split()[1])
    assert project.check("cat version", "npm view dep version --fetch-retries 0 > version") == "1.2.3"


@pytest.mark.maven
def test_maven_reaches_a_mirror_with_a_login(project, proxy):
    settings = """<settings xmlns="http://maven.apache.org/SETTINGS/1.0.0">
        <mirrors><mirror><id>m</id><mirrorOf>*</mirrorOf><url>https://mirror.test/repo</url></mirror></mirrors>
        <servers><server><id>m</id><username>me</username><password>${env.WORD}</password></server></servers>
        </settings>"""
    plant(project.home, {".m2/settings.xml": settings})
    project.world.edit({".mvn/jvm.config": b"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"})  # starts faster
    use_proxy(project, proxy, "mvn", "java", WORD=PASSWORD)
    assert "BUILD SUCCESS" in project.check(f"mvn -B validate && ! grep -r {PASSWORD} ~", "mvn -B validate")


def test_a_mirror_with_an_unknown_certificate_gets_no_login(project, authority):
    with serving(authority) as mirror:
        project.use(PIP_INDEX_URL=mirror.url.replace("//", f"//me:{PASSWORD}@"))
        with pytest.raises(AgentError, match=r"CERTIFICATE_VERIFY_FAILED.*SSL_CERT_FILE"):
            project.prepare(f"{GET} {mirror.url}/repo/dep")
        assert mirror.requests == []


def test_only_prepare_reaches_a_mirror_and_only_the_workers(project):
    with serving(host="127.0.0.2") as mirror, serving(host="127.0.0.2") as other:
        project.world.edit({".npmrc": f"registry={other.url}".encode()})
        project.use(PIP_INDEX_URL=mirror.url)
        commands = SnapshotCommands(project.preparations, CheckSetup(prepare=f"{GET} {other.url}"))
        refused = asyncio.run(run_preflight(commands, project.tree()))
        assert re.search(f"{other.server_port}.*CONVOY_SANDBOX_MIRRORS", refused.reason)
        assert "CONVOY_SANDBOX_MIRRORS" in refused.remedy
        assert "Connection refused" in project.check(f"! {GET} {mirror.url}")
        assert mirror.requests == other.requests == []


@pytest.mark.parametrize(
    ("method", "server", "target", "expected"),
    [
        ("GET", "https://m.test", "/repo/@scope%2fname?x=1", LOGIN),
        ("PUT", "https://m.test", "/repo/dep", ""),
        ("GET", "http://m.test:443", "/repo/dep", ""),
        ("GET", "https://m.test", "/repository", ""),
        *(
            ("GET", "https://m.test", f"/repo/{up}/api/key", "")
            for up in ("..", "%2e%2e", "%252e%252e", "..;")
        ),
    ],
)
def test_a_login_is_added_to_downloads_only(method, server, target, expected):
    web = WebAccess((Mirror.of("https://m.test/repo/simple/", LOGIN),))
    assert web.authorization_for(method, WebOrigin.of(server), target) == expected


@pytest.mark.parametrize(
    ("files", "variables"),
    [
        (
            {
                ".config/go/env": "GOPROXY=https://m.test/r,direct",
                ".netrc": f"machine m.test login me password {PASSWORD}",
            },
            {},
        ),
        (
            {},
            {
                "UV_INDEX": "our-own=https://m.test/r/simple",
                "UV_INDEX_OUR_OWN_USERNAME": "me",
                "UV_INDEX_OUR_OWN_PASSWORD": PASSWORD,
            },
        ),
        (
            {
                ".cargo/config.toml": '[registries.own]\nindex = "sparse+https://m.test/r/index/"',
                ".cargo/credentials.toml": f'[registries.own]\ntoken = "{LOGIN}"',
            },
            {},
        ),
    ],
)
def test_logins_are_found_where_each_tool_keeps_them(tmp_path, files, variables):
    plant(tmp_path, files)
    web = find_toolchains({"HOME": str(tmp_path), **variables}).web
    assert Mirror(WebOrigin("https", "m.test", 443), "/r/", LOGIN, ANY) in web.mirrors


@pytest.mark.parametrize(
    ("logins", "config", "npmrc"),
    [
        ("@acme:registry=https://m.test/r/\n//m.test/:_authToken=${TOKEN}", "", ""),
        ("//m.test/r/:@acme:_authToken=s3cret", "registries: {'https://m.test/r/': {scopes: ['@acme']}}", ""),
        ("", "registries: {'@acme': 'https://m.test/r/'}", "//m.test/r/:_authToken=s3cret"),
        ("", "_auth: {'https://m.test/r/': {'@acme': {authToken: s3cret}}}", ""),
        ("@acme:registry=${UNSET:-https://m.test/r/}\n//m.test/:_authToken=${TOKEN:-none}", "", ""),
        ("", "", "@acme:registry=https://m.test/r/ ; ours\n//m.test/:_authToken=s3cret # until May"),
        ("//m.test/r/:_authToken=s3cret", "", "@acme:registry=https://m.test/r/"),
    ],
)
def test_pnpm_gets_its_registries_and_the_worker_keeps_their_logins(tmp_path, logins, config, npmrc):
    plant(tmp_path, {".config/pnpm/auth.ini": logins, ".config/pnpm/config.yaml": config, ".npmrc": npmrc})
    found = find_toolchains({"HOME": str(tmp_path), "TOKEN": "s3cret"})
    origin = WebOrigin("https", "m.test", 443)
    assert found.web.authorization_for("GET", origin, "/r/@acme/a") == "Bearer s3cret"
    name = ".npmrc" if "registry" in npmrc else ".config/pnpm/auth.ini"
    assert [path for path, text in found.settings_files.items() if "m.test" in text] == [name]
    assert "@acme:registry=https://m.test/r/\n" in found.settings_files[name]
    assert "s3cret" not in str([found.settings_files, found.variables])


def test_npm_gets_a_file_that_is_named_with_a_tilde_and_a_key_without_a_value(tmp_path):
    plant(tmp_path, {"work.npmrc": "legacy-peer-deps\n"})
    found = find_toolchains({"HOME": str(tmp_path), "NPM_CONFIG_USERCONFIG": "~/work.npmrc"})
    assert "legacy-peer-deps=true" in found.settings_files[".npmrc"].replace(" ", "")


def test_pnpm_gets_the_exceptions_to_its_minimum_release_age(tmp_path):
    name = ".config/pnpm/config.yaml"
    plant(tmp_path, {name: "minimumReleaseAge: 1440\nminimumReleaseAgeExclude: ['@acme/*']"})
    assert "@acme/*" in find_toolchains({"HOME": str(tmp_path)}).settings_files[name]


@pytest.mark.parametrize(("folder", "name"), [(".pip", "pip.conf"), (".config/pnpm", "config.yaml")])
def test_malformed_settings_are_reported_without_their_text(tmp_path, folder, name):
    plant(tmp_path, {f"{folder}/{name}": f"{{{PASSWORD}"})
    [problem] = find_toolchains({"HOME": str(tmp_path)}).problems
    assert name in problem.cause
    assert PASSWORD not in str(problem)


def test_the_settings_of_an_installation_are_read(tmp_path):
    files = {
        "env/pip.conf": f"[global]\nindex-url=https://me:{PASSWORD}@p.test/simple",
        "node/bin/node": "#!/bin/sh",
        "node/etc/npmrc": "registry=https://n.test/\n//n.test/:_authToken=word",
    }
    plant(tmp_path, files)
    variables = {"HOME": str(tmp_path), "VIRTUAL_ENV": f"{tmp_path}/env", "PATH": f"{tmp_path}/node/bin"}
    logins = {one.origin.host: one.authorization for one in find_toolchains(variables).web.mirrors}
    assert (logins["p.test"], logins["n.test"]) == (LOGIN, "Bearer word")


@pytest.mark.parametrize("spell", [str, Path.as_uri])
def test_a_folder_of_packages_may_have_a_space_in_its_name(tmp_path, spell):
    wheels = tmp_path / "my wheels"
    plant(tmp_path, {f"my wheels/{WHEEL}": "", "my/notes": ""})
    plant(tmp_path, {".config/uv/uv.toml": f'find-links = ["{spell(wheels)}"]'})
    assert find_toolchains({"HOME": str(tmp_path)}).paths == (str(wheels),)


@pytest.mark.parametrize(
    ("host", "has_tls", "login"),
    [
        ("127.0.0.1", True, ""),
        ("127.0.0.2", True, ""),
        ("127.0.0.2", False, ""),
        ("127.0.0.2", True, f"me:{PASSWORD}@"),
    ],
)
def test_a_new_dependency_waits_for_a_server_that_answers_503(project, authority, host, has_tls, login):
    with serving(authority if has_tls else None, host) as mirror:
        settings = {"mirrors": [mirror.url.replace("//", f"//{login}")]}
        project.use(settings=settings, SSL_CERT_FILE=f"{project.home}/company.pem")
        project.preparations.outages = InstallOutages(project.snapshots, AsyncMock())
        setup = CheckSetup(prepare=f"test ! -e new || {GET} {mirror.url}/repo/missing")
        # Without the web, the proxy would read each status, and need no probe.
        commands = SnapshotCommands(project.preparations, setup, trust=Trust(has_internet=True))
        tree = project.tree().with_file("new", b"")
        mirror.is_down = True
        with pytest.raises(Outage, match="unavailable or overloaded") as raised:
            asyncio.run(commands.prepare(tree))
        assert bool(raised.value.__cause__.contacts.failed_requests) == bool(login)
        assert [request["Authorization"] for request in mirror.requests] == [LOGIN if login else None, None]
        mirror.is_down = False
        with pytest.raises(AgentError, match="HTTP Error 40"):
            asyncio.run(commands.prepare(tree))

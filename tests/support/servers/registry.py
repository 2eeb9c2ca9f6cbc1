"""A package registry on loopback that has the package `dep` for npm, Python, Go, Cargo, Ruby and PHP."""

import contextlib
import gzip
import hashlib
import io
import json
import ssl
import tarfile
import threading
import zipfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from codeconvoy.workers.ecosystems.mirrors import basic_login

PASSWORD = "canary-4711"
LOGIN = basic_login("me", PASSWORD)
WHEEL = "dep-1-py3-none-any.whl"
GO_MODULE = "example.test/dep"


def zipped(files):
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return content.getvalue()


def tarred(files, mode="w:gz"):
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode=mode) as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            data = text.encode() if isinstance(text, str) else text
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return content.getvalue()


def wheel():
    return zipped(
        {
            "dep.py": "print('installed')",
            "dep-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: dep\nVersion: 1\n",
            "dep-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
            "dep-1.dist-info/RECORD": "",
        }
    )


def _ruby_pages():
    specification = """--- !ruby/object:Gem::Specification
name: dep
version: !ruby/object:Gem::Version
  version: 1.0.0
platform: ruby
authors: [ann]
summary: dep
bindir: bin
executables: [dep]
files: [bin/dep]
require_paths: [lib]
dependencies: []
specification_version: 4
"""
    files = tarred({"bin/dep": "puts 'installed'"})
    gem = tarred({"metadata.gz": gzip.compress(specification.encode()), "data.tar.gz": files}, "w")
    info = f"---\n1.0.0 |checksum:{hashlib.sha256(gem).hexdigest()}\n"
    versions = f"---\ndep 1.0.0 {hashlib.md5(info.encode()).hexdigest()}\n"
    return {"versions": versions, "info/dep": info, "gems/dep-1.0.0.gem": gem}


def _php_pages(url):
    dist = {"type": "zip", "url": f"{url}/repo/dep.zip"}
    package = {"name": "acme/dep", "version": "1.0.0", "bin": ["dep"], "dist": dist}
    return {
        "packages.json": json.dumps({"packages": {"acme/dep": {"1.0.0": package}}}),
        "dep.zip": zipped({"top/dep": "#!/usr/bin/env php\n<?php echo 'installed';"}),
    }


def _pages(url):
    """Return the content of each path below /repo."""
    manifest = {"name": "dep", "version": "1.0.0"}
    tarball = tarred(
        {"package/package.json": json.dumps(manifest), "package/index.js": "console.log('installed')"}
    )
    dist = {"tarball": f"{url}/repo/dep/-/dep.tgz", "shasum": hashlib.sha1(tarball).hexdigest()}
    packument = {
        "name": "dep",
        "dist-tags": {"latest": "1.0.0"},
        "versions": {"1.0.0": manifest | {"dist": dist}},
    }
    go = {"go.mod": f"module {GO_MODULE}\n", "dep.go": 'package dep\nfunc init() { println("installed") }\n'}
    crate = tarred(
        {
            "dep-1.0.0/Cargo.toml": '[package]\nname = "dep"\nversion = "1.0.0"\n',
            "dep-1.0.0/src/lib.rs": 'pub const WORD: &str = "installed";',
        }
    )
    entry = {
        "name": "dep",
        "vers": "1.0.0",
        "deps": [],
        "features": {},
        "cksum": hashlib.sha256(crate).hexdigest(),
    }
    python = wheel()
    link = f'<a href="../../packages/{WHEEL}#sha256={hashlib.sha256(python).hexdigest()}">{WHEEL}</a>'
    pages = {
        "dep": json.dumps(packument),
        "dep/-/dep.tgz": tarball,
        "simple/dep/": link,
        f"packages/{WHEEL}": python,
        f"{GO_MODULE}/@v/list": "v1.0.0\n",
        f"{GO_MODULE}/@v/v1.0.0.info": '{"Version": "v1.0.0"}',
        f"{GO_MODULE}/@v/v1.0.0.mod": go["go.mod"],
        f"{GO_MODULE}/@v/v1.0.0.zip": zipped({f"{GO_MODULE}@v1.0.0/{name}": go[name] for name in go}),
        "index/config.json": json.dumps({"dl": f"{url}/repo/crates"}),
        "index/3/d/dep": json.dumps(entry),
        "crates/dep/1.0.0/download": crate,
        **_ruby_pages(),
        **_php_pages(url),
    }
    return {f"/repo/{path}": page.encode() if isinstance(page, str) else page for path, page in pages.items()}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        """Serve a page. Any other method succeeds too, as on a registry to which anybody may publish."""
        server = self.server
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        server.requests.append((self.command, self.path, self.headers))
        page = server.pages.get(self.path, b"")
        status = 200
        if self.command not in ("GET", "HEAD"):
            page = b"{}"
        elif server.login and self.headers["Authorization"] != server.login:
            page = b""
            status = 401
        elif not page:
            status = 302 if self.path in server.redirects else 404
        self.send_response(status)
        if status == 302:
            self.send_header("Location", server.redirects[self.path])
        kind = "application/vnd.pypi.simple.v1+json" if b'"api-version"' in page else "application/json"
        self.send_header("Content-Type", "text/html" if page.startswith(b"<") else kind)
        self.send_header("ETag", f'"{hashlib.md5(page).hexdigest()}"')  # Bundler's checksum
        self.send_header("Content-Length", str(len(page)))
        self.end_headers()
        self.wfile.write(page * (self.command != "HEAD"))

    do_HEAD = do_POST = do_PUT = do_DELETE = do_GET

    def log_message(self, *arguments):
        pass


@contextlib.contextmanager
def serve_registry(authority=None, host="127.0.0.2", login="", name=""):
    """Yield the server. It uses HTTPS if it has an authority, and lists what it was asked in `requests`."""
    with ThreadingHTTPServer((host, 0), _Handler) as server:
        server.url = f"{'https' if authority else 'http'}://{name or host}:{server.server_port}"
        server.requests, server.redirects, server.pages, server.login = [], {}, _pages(server.url), login
        if authority:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            authority.issue_cert(name or host).configure_cert(context)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()

"""Serves the bare repositories of a directory on loopback: git's dumb protocol, and downloads of Git LFS."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.support.samples.git_repos import git


@contextmanager
def serve_repositories(directory: Path) -> Iterator[tuple[str, list[str]]]:
    """Yield the server's URL, and a list that collects the requested paths."""
    requested: list[str] = []

    class Handler(SimpleHTTPRequestHandler):
        def do_POST(self) -> None:
            objects = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["objects"]
            store = url + self.path.replace("info/lfs/objects/batch", "lfs/objects")
            for one in objects:
                oid = one["oid"]
                one["actions"] = {"download": {"href": f"{store}/{oid[:2]}/{oid[2:4]}/{oid}"}}
                if not Path(self.translate_path(store.removeprefix(url))).exists():
                    one["error"] = {"code": 404, "message": "no such object"}
            self.send_response(200)
            self.send_header("Content-Type", "application/vnd.git-lfs+json")
            self.end_headers()
            self.wfile.write(json.dumps({"objects": objects}).encode())

        def log_message(self, *_: object) -> None:
            requested.append(self.path)

    for repository in directory.iterdir():
        git(repository, "update-server-info")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=str(directory))) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield url, requested
        finally:
            server.shutdown()

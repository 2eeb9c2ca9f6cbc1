"""A Maven repository on loopback."""

import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        path = self.path.removeprefix("/maven/")
        self.server.requests.append(path)
        self.server.authorization = self.headers["Authorization"]
        if (content := self.server.files.get(path)) is None:
            self.send_error(404)
            return
        self.send_response(200)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        is_cut = len(self.server.requests) <= self.server.cuts
        self.wfile.write(content[:1] if is_cut else content)

    def log_message(self, *_):
        pass


@contextmanager
def maven_mirror(files):
    """Serve contents by their paths. The first `cuts` responses break off."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.files, server.requests, server.cuts = dict(files), [], 0
        server.url = f"http://127.0.0.1:{server.server_port}/maven/"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()

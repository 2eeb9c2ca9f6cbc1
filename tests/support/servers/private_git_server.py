"""Serves bare repositories on loopback by git's smart protocol, only to a reader and a writer."""

import base64
import os
import subprocess
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

READER = "reader:may-only-fetch"
WRITER = "writer:may-also-push"


@contextmanager
def serve_privately(directory, writer=WRITER):
    """Yield the server's HOST:PORT."""

    class Handler(BaseHTTPRequestHandler):
        def answer(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            login = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic ")).decode()
            if login not in (READER, writer):
                self.reply(401, "WWW-Authenticate: Basic realm=git")
            elif "git-receive-pack" in self.path and login != writer:
                self.reply(403, "Content-Type: text/plain")
            else:
                head, _, content = self.ask_git(body).partition(b"\r\n\r\n")
                self.reply(404 if head.startswith(b"Status: 404") else 200, head.decode(), content)

        do_GET = do_POST = answer

        def ask_git(self, body):
            path, _, query = self.path.partition("?")
            variables = {
                "PATH": os.environ["PATH"],
                "GIT_PROJECT_ROOT": str(directory),
                "GIT_HTTP_EXPORT_ALL": "1",
                "REMOTE_USER": "somebody",
                "REQUEST_METHOD": self.command,
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
                "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
                "HTTP_GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            }
            argv = ["git", "http-backend"]
            return subprocess.run(argv, input=body, env=variables, capture_output=True, check=False).stdout

        def reply(self, status, head, content=b""):
            self.send_response(status)
            for line in head.splitlines():
                self.send_header(*line.split(": ", 1))
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()

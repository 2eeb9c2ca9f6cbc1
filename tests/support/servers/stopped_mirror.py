"""A package mirror that is down until a test starts it."""

import http.server
import threading
from contextlib import ExitStack, contextmanager


@contextmanager
def refusing_mirror():
    """Yield the URL of a mirror that refuses connections, and a function that starts it."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()

    with ExitStack() as stack:
        server = stack.enter_context(
            http.server.HTTPServer(("127.0.0.1", 0), Handler, bind_and_activate=False)
        )
        server.server_bind()

        def start():
            server.server_activate()
            threading.Thread(target=server.serve_forever).start()
            stack.callback(server.shutdown)

        yield f"http://127.0.0.1:{server.server_port}/", start


def download_from(url):
    return f"python3 -c 'import urllib.request as r; r.urlopen(\"{url}\")'"

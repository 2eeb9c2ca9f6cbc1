"""A small web application for previews. It listens on the address and the port in its arguments."""

APP = b"""
import os, socket, sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

seen = []


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        seen.append(str(self.headers))
        path, _, cookie = self.path.partition("?")
        pages = {
            "/seen": repr((seen, os.environ)),
            "/worker.js": "onfetch = (event) => event.respondWith(new Response('taken over'))",
        }
        self.send_response(200)
        self.send_header("Content-Type", "text/javascript" if path.endswith(".js") else "text/html")
        if cookie:
            self.send_header("Set-Cookie", unquote(cookie))
        self.end_headers()
        self.wfile.write((pages.get(path) or open("page").read()).encode())


ThreadingHTTPServer.address_family = socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET
ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
"""

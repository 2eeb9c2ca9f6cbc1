"""Decides which requests the board answers: by host, origin, token and method."""

import hashlib
import hmac
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlsplit

from aiohttp import web

from codeconvoy.orchestrator.ui.board.listening import BoardOptions

HEADERS: Mapping[str, str] = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
}
"""The HTTP headers that are sent with every response."""
_LOOPBACK_NAMES = ("localhost", "127.0.0.1", "::1")
_REVIEWER_COOKIE = "convoy-reviewer"
_REVIEWER_SECONDS = 365 * 24 * 3600


@dataclass(frozen=True, slots=True)
class Guard:
    """Checks each request to a board: its host, its origin, and its token or cookie."""

    options: BoardOptions

    def refusal_of(self, request: web.Request) -> str:
        """Return why a request is forbidden even with a valid token; empty if it is allowed.

        The reasons are an unknown `Host`, a foreign or missing `Origin`, and a write to a read-only board.
        """
        host = request.headers.get("Host", "")
        origin = request.headers.get("Origin")
        allowed = {name.lower().strip("[]") for name in (*_LOOPBACK_NAMES, *self.options.hosts)}
        if (name := _host_name(host)) not in allowed:
            return f"The board does not serve the host {name!r}. Allow it with --allowed-host"
        if origin is not None and origin.lower() not in (f"http://{host.lower()}", f"https://{host.lower()}"):
            return "The request comes from another site. A proxy must pass the Host header on"
        if request.method in ("GET", "HEAD"):
            return ""
        if self.options.is_read_only:
            return "This board is read-only"
        if origin is None and not self._has_bearer(request):
            return "A request that changes something needs the header Origin, or the token as a bearer token"
        return ""

    def is_token(self, text: str) -> bool:
        return hmac.compare_digest(_digest(text), _digest(self.options.token))

    def is_signed_in(self, request: web.Request) -> bool:
        cookie = request.cookies.get(self._cookie_name, "")
        has_cookie = hmac.compare_digest(_digest(cookie), _digest(_digest(self.options.token)))
        return has_cookie or self._has_bearer(request)

    def sign_in(self, request: web.Request) -> web.Response:
        """Exchange the token in a URL for a cookie, and redirect to the URL without it."""
        url = request.rel_url.without_query_params("token")
        # With two slashes at its start, a browser would take the path for a host.
        response = web.Response(status=303, headers={"Location": "/" + url.raw_path_qs.lstrip("/")})
        set_cookie = partial(
            response.set_cookie,
            httponly=True,
            samesite="Lax",
            secure=request.headers.get("X-Forwarded-Proto") == "https",
        )
        set_cookie(self._cookie_name, _digest(self.options.token))
        if not self.options.is_personal:
            reviewer = self.reviewer_of(request) or secrets.token_hex(16)
            set_cookie(_REVIEWER_COOKIE, reviewer, max_age=_REVIEWER_SECONDS)
        return response

    def reviewer_of(self, request: web.Request) -> str:
        """Return the random id from a browser's cookie, which keeps its unsent comments apart.

        The id is empty on a personal board, which has only one user.
        """
        name = request.cookies.get(_REVIEWER_COOKIE, "")
        return name if name.isalnum() and not self.options.is_personal else ""

    def _has_bearer(self, request: web.Request) -> bool:
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        return scheme.lower() == "bearer" and self.is_token(token)

    @property
    def _cookie_name(self) -> str:
        # Browsers share cookies among all ports of a host, and each board has its own token.
        return f"convoy-board-{urlsplit(self.options.link.origin).port}"


def _host_name(header: str) -> str:
    try:
        return urlsplit(f"//{header}").hostname or ""
    except ValueError:
        return ""


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()

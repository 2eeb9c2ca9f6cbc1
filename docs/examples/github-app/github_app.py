"""Prints a token of a GitHub App's installation. It reads app.json and app.pem from its own folder.

Without an argument, it prints a new token, for GH_TOKEN_COMMAND. With one, it is a credential helper of git.
It needs PyJWT and cryptography, which are installed with codeconvoy.
"""

import json
import os
import sys
import time
from contextlib import suppress
from pathlib import Path
from tempfile import NamedTemporaryFile

FOLDER = Path(__file__).parent
APP = json.loads((FOLDER / "app.json").read_text())
STORED = Path.home() / ".github-app" / f"{APP['client_id']}-{APP['installation']}"
REUSE_SECONDS = 30 * 60
"""Half of a token's hour, which leaves a long push enough time."""


def request_token() -> str:
    # Most calls from git need neither, and both are slow to load.
    from urllib.request import Request, urlopen

    import jwt

    issued = int(time.time()) - 60  # this clock may be ahead of GitHub's
    claims = {"iss": APP["client_id"], "iat": issued, "exp": issued + 600}
    signed = jwt.encode(claims, (FOLDER / "app.pem").read_text(), algorithm="RS256")
    url = f"{APP['api']}/app/installations/{APP['installation']}/access_tokens"
    headers = {"Authorization": f"Bearer {signed}", "Accept": "application/vnd.github+json"}
    try:
        with urlopen(Request(url, headers=headers, method="POST"), timeout=30) as response:
            return str(json.load(response)["token"])
    except OSError as error:
        sys.exit(f"{url}: {error}. Check app.json, app.pem and the clock")


def recent_token() -> str:
    """Reuse a token, because git asks for one on every connection."""
    with suppress(OSError):
        if time.time() - STORED.stat().st_mtime < REUSE_SECONDS:
            return STORED.read_text()
    token = request_token()
    with suppress(OSError):  # the home may be read-only
        STORED.parent.mkdir(mode=0o700, exist_ok=True)
        with NamedTemporaryFile("w", dir=STORED.parent, delete=False) as file:
            file.write(token)
        os.replace(file.name, STORED)
    return token


if __name__ == "__main__":
    match sys.argv[1:]:
        case []:
            print(request_token())
        case ["get"]:
            print(f"username=x-access-token\npassword={recent_token()}")
        case ["erase"]:  # the server has refused the token
            STORED.unlink(missing_ok=True)

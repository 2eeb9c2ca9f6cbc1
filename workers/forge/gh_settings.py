"""Finds the host and the protocol with which `gh repo clone OWNER/NAME` would clone. gh need not be here."""

from collections.abc import Mapping
from pathlib import Path

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.file_limits import parse_document, read_limited
from codeconvoy.workers.forge.hosts import GITHUB, Address, url_setting


class _GhOptions(msgspec.Struct):
    git_protocol: str | None = None


def clone_prefix(environment: Mapping[str, str]) -> str:
    """Return the part of a repository's URL before `OWNER/NAME`.

    The host is `GH_HOST`, or the only one that gh is logged in to, or github.com.
    """
    home = Path(environment.get("XDG_CONFIG_HOME") or Path.home() / ".config")
    folder = Path(environment.get("GH_CONFIG_DIR") or home / "gh")
    hosts = _read(folder / "hosts.yml", dict[str, _GhOptions | None])
    usual = f"https://{next(iter(hosts))}" if len(hosts) == 1 else GITHUB
    url = url_setting(environment, "GH_HOST") or usual
    address = Address.of(url)
    own = hosts.get(address.authority) or _GhOptions()
    if (own.git_protocol or _read(folder / "config.yml", _GhOptions).git_protocol) != "ssh":
        return f"{url}/"
    user = address.host.removesuffix(".ghe.com") if address.host.endswith(".ghe.com") else "git"
    return f"{user}@{address.host}:"


def _read[T](file: Path, shape: type[T]) -> T:
    try:
        content = parse_document(read_limited(file).decode(), file.name) if file.exists() else {}
        return decoding.convert(content, shape)
    except OSError, ValueError, msgspec.MsgspecError:  # the parser's message may quote a token
        raise BadInput(
            str(file),
            "gh's settings can't be read",
            "Repair this file, or name repositories by their full URLs",
        ) from None

"""Finds the links in an issue's Markdown, and where each forge serves the files that were uploaded to it.

Anybody can write a link. So an address is built only from a link that has exactly the form of an upload.
"""

import re
from dataclasses import dataclass
from html.parser import HTMLParser
from typing import override

from markdown_it import MarkdownIt

_UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_NAME = r"\w[\w.-]*"
_FILE = r"(?!\.|%2[eE])(?:[\w.+-]|%(?!2[fF]|5[cC])[0-9A-Fa-f]{2})+"
_GITHUB_STORAGE = re.compile(
    r"https://(?:private-)?user-images\.githubusercontent\.com/\d+/[\w.-]+(?:\?jwt=[\w.-]+)?"
)


@dataclass(frozen=True, slots=True)
class Link:
    url: str
    is_picture: bool
    text: str = ""

    @property
    def name(self) -> str:
        """The link's URL, followed by its text unless the URL has that. Gitea's URLs lack the file's name."""
        return self.url if self.text in self.url else f"{self.url} ({self.text})"


class _LinkParser(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.is_picture: dict[str, bool] = {}
        self.texts: dict[str, str] = {}
        self._open_link = ""

    @override
    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = dict(attrs)
        if url := values.get("src") or values.get("href"):
            self.is_picture[url] = tag == "img" or self.is_picture.get(url, False)
            self._open_link = url if tag == "a" else ""

    @override
    def handle_endtag(self, tag: str) -> None:
        self._open_link = ""

    @override
    def handle_data(self, data: str) -> None:
        if self._open_link:
            self.texts.setdefault(self._open_link, data)
        for url in re.findall(r"https?://\S*\w", data):
            self.is_picture.setdefault(url, False)


def links_in(markdown: str) -> list[Link]:
    """Return the links and pictures that a reader sees, each once. Those in HTML comments are hidden."""
    parser = _LinkParser()
    parser.feed(MarkdownIt().render(markdown))
    parser.close()
    return [Link(url, is_picture, parser.texts.get(url, "")) for url, is_picture in parser.is_picture.items()]


def github_upload(link: str, host_url: str) -> str:
    paths = (
        f"user-attachments/assets/{_UUID}",
        rf"{_NAME}/{_NAME}/assets/\d+/{_UUID}",
        rf"(?:user-attachments|{_NAME}/{_NAME})/files/\d+/{_FILE}",
        rf"storage/user/\d+/files/{_UUID}",
    )
    if re.fullmatch(f"{re.escape(host_url)}/(?:{'|'.join(paths)})", link):
        return link
    if host_url == "https://github.com" and _GITHUB_STORAGE.fullmatch(link):
        return link
    return ""


def signed_github_upload(link: str, html: str) -> str:
    """Return the signed address that GitHub has rendered for a link; empty if there is none."""
    if (upload := re.search(_UUID, link)) is None:
        return ""
    return next((url for url in _GITHUB_STORAGE.findall(html) if upload[0] in url and "?" in url), "")


def gitea_upload(link: str, host_url: str) -> str:
    if upload := re.fullmatch(
        f"/?(?:{_NAME}/){{0,3}}attachments/({_UUID})", link.removeprefix(f"{host_url}/")
    ):
        return f"{host_url}/attachments/{upload[1]}"
    return ""


def gitlab_upload(link: str, host_url: str, project: str) -> str:
    """Return the API path, below the project, of the upload that a GitLab link names; else empty.

    The link itself would need a browser's session.
    """
    pattern = rf"/?(?:-/project/\d+/|{re.escape(project)}/(?:-/)?)?(uploads/[0-9a-f]{{32}}/{_FILE})"
    if upload := re.fullmatch(pattern, link.removeprefix(f"{host_url}/")):
        return upload[1]
    return ""

"""The advice that comes with a refused request. Nothing is sent, and no name is looked up."""

from unittest.mock import AsyncMock

import pytest

from codeconvoy.workers.ecosystems.mirrors import WebOrigin
from codeconvoy.workers.sandbox.downloads import DownloadRules
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess


@pytest.mark.parametrize(
    ("url", "would_help"),
    [
        ("https://docs.example.invalid", True),
        ("https://docs.example.invalid:8443", False),
        ("http://localhost", False),
        ("http://shop.localhost.", False),
        ("http://127.0.0.1", False),
        ("http://127.0.0.1:8000", False),
        ("http://[::1]", False),
    ],
)
def test_the_web_is_advised_only_for_a_server_that_it_may_open(url, would_help):
    refusal = DownloadRules(WebAccess(), AsyncMock(), is_enabled=True).judge_server(WebOrigin.of(url))
    assert "CONVOY_SANDBOX_MIRRORS" in refusal.remedy
    assert ("--internet" in refusal.remedy) == would_help

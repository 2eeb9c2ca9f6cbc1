"""Each kind of message to an agent, as a text file beside its test. `UPDATE_MESSAGES=1` rewrites them."""

import os
from pathlib import Path

import pytest

UPDATE = bool(os.environ.get("UPDATE_MESSAGES"))


@pytest.fixture
def message():
    def compare(name, text):
        recorded = Path(__file__).parent / f"{name}.txt"
        text = text.rstrip("\n") + "\n"
        if UPDATE:
            recorded.parent.mkdir(exist_ok=True)
            recorded.write_text(text, encoding="utf-8")
        assert text == recorded.read_text(encoding="utf-8")

    return compare

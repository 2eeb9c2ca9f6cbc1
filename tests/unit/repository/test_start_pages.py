"""Keeps the pages that a newcomer reads short."""

from tests.support.pages import ROOT


def test_the_readme_and_the_start_pages_have_under_4000_words():
    pages = [ROOT / "README.md", *(ROOT / "docs" / "start").glob("*.md")]
    words = {page.name: len(page.read_text().split()) for page in pages}
    assert sum(words.values()) < 4000, f"Move details to a guide or to the reference: {words}"

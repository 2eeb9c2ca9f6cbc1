import pytest

from codeconvoy.workers.merge.languages.documents import is_document, is_markdown, is_prose


@pytest.mark.parametrize(
    ("path", "kinds"),
    [
        ("README.MD", {is_document, is_markdown, is_prose}),
        ("docs/a.markdown", {is_document, is_markdown, is_prose}),
        ("a.rst", {is_document, is_prose}),
        ("a.MDX", {is_document, is_markdown}),
        ("a.adoc", {is_document}),
        ("requirements.txt", set()),
    ],
)
def test_the_kinds_of_a_document(path, kinds):
    assert {kind for kind in (is_document, is_markdown, is_prose) if kind(path)} == kinds

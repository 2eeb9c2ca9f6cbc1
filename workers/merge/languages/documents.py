"""Recognises documents by their suffix."""

MARKDOWN = (".md", ".markdown", ".mdx")
DOCUMENTS = (*MARKDOWN, ".rst", ".adoc")
_UNKNOWN_CODE_BLOCKS = (".mdx", ".adoc")


def is_document(path: str) -> bool:
    return path.lower().endswith(DOCUMENTS)


def is_markdown(path: str) -> bool:
    return path.lower().endswith(MARKDOWN)


def is_prose(path: str) -> bool:
    """Return whether a document can be split into sentences. MDX and AsciiDoc have code without fences."""
    return is_document(path) and not path.lower().endswith(_UNKNOWN_CODE_BLOCKS)

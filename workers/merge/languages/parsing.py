"""Parses source code within a limit of time."""

import time

from tree_sitter import Node

from codeconvoy.workers.merge.languages.table import Syntax

MAX_PARSE_SECONDS = 2
"""Limit on CPU time. Valid code of the largest size takes a fraction of it."""
_SMALL_BYTES = 64 * 1024
_CHUNK_BYTES = 4096


def parse(syntax: Syntax, source: bytes) -> Node | None:
    """Parse source with tree-sitter, and return the root node; None after a syntax error or a time-out."""
    parser = syntax.create_parser()
    source = syntax.mask(source)
    deadline = time.thread_time() + MAX_PARSE_SECONDS

    def read(offset: int, _: object) -> bytes:
        if time.thread_time() < deadline:
            return source[offset : offset + _CHUNK_BYTES]
        return b""

    # Error recovery can be very slow, so a large file is first tried with input that ends at the deadline.
    if len(source) > _SMALL_BYTES and (parser.parse(read).root_node.has_error or not read(0, None)):
        return None
    root = parser.parse(source).root_node
    if root.has_error:
        return None
    return root

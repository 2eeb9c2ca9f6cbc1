"""Parses Python source as a syntax tree, from any thread."""

import ast
import threading
import warnings

NOT_PYTHON = (SyntaxError, ValueError, RecursionError, MemoryError)
"""The errors that `python_tree` raises for invalid Python, null bytes, or too deep nesting."""

_ONE_AT_A_TIME = threading.Lock()
"""The lock that lets only one thread parse at a time.

CPython counts the depth of a tree under construction for the whole process (gh-106905), so concurrent threads
fail with a SystemError. The filters of warnings are shared as well.
"""


def python_tree(content: bytes) -> ast.Module:
    """Parse source that declares its own encoding (PEP 263). Warnings are suppressed.

    Raises:
        SyntaxError, ValueError, RecursionError, MemoryError: it can't be parsed.
    """
    with _ONE_AT_A_TIME, warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return ast.parse(content)

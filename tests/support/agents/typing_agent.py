"""A scripted agent for campaigns whose finder is mypy. The task comes on stdin.

Its project is a typed one in which some lines were spoilt. It restores the true lines of the functions that
its message is about, and of no others. So its fixes reveal problems, as a real agent's do.
"""

import ast
import re
import sys
from pathlib import Path

_LISTED = re.compile(r"^(?:- )?(\S+\.py):(\d+)(?::\d+)?: (.*)", re.MULTILINE)
_CONFLICT = re.compile(r"^<{7}.*\n((?s:.*?))(?:^\|{7}(?s:.*?))?^={7}\n(?s:.*?)^>{7}.*\n", re.MULTILINE)


def install(path: Path, truth: dict[str, str]) -> None:
    """Write the agent as one program that holds the true files, since a sandbox shows it no others."""
    path.write_text(f"#!{sys.executable}\n{Path(__file__).read_text()}\nmain({truth!r})\n")
    path.chmod(0o755)


def functions_of(source: str) -> list[tuple[str, ast.FunctionDef]]:
    """Return each function with the name by which it is called."""
    return [
        (parent.name if node.name == "__init__" else node.name, node)
        for parent in ast.walk(ast.parse(source))
        for node in ast.iter_child_nodes(parent)
        if isinstance(node, ast.FunctionDef)
    ]


def main(truth: dict[str, str]) -> None:
    functions = [(path, name, node) for path in truth for name, node in functions_of(truth[path])]
    true_lines = {path: text.split("\n") for path, text in truth.items()}
    lines = {path: _CONFLICT.sub(r"\1", Path(path).read_text()).split("\n") for path in truth}

    def restore(path: str, first: int, last: int) -> bool:
        is_spoilt = lines[path][first - 1 : last] != true_lines[path][first - 1 : last]
        lines[path][first - 1 : last] = true_lines[path][first - 1 : last]
        return is_spoilt

    for path, number, text in _LISTED.findall(sys.stdin.read()):
        line = int(number)
        around = [
            node for file, _, node in functions if file == path and node.lineno <= line <= node.end_lineno
        ]
        names = re.findall(r'untyped function "(\w+)"', text)
        if "no-untyped-def" in text:
            restore(path, around[-1].lineno, around[-1].body[0].lineno - 1)
        elif names or not restore(path, line, line):  # the cause is in a function that these lines use
            first, last = (around[0].lineno, around[0].end_lineno) if around else (line, line)
            names = names or re.findall(r"\w+", "\n".join(true_lines[path][first - 1 : last]))
            for file, name, node in functions:
                if name in names:
                    restore(file, node.lineno, node.body[0].lineno - 1)
    for path in truth:
        Path(path).write_text("\n".join(lines[path]))
    print("REASON: these are the types that the authors wrote")

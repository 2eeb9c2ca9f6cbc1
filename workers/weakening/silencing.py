"""Finds the edits that hide problems from a campaign's finder instead of fixing them."""

import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher

from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.workers.ecosystems.catalog import ECOSYSTEMS, gather
from codeconvoy.workers.ecosystems.ecosystem import Evasions
from codeconvoy.workers.ecosystems.others import OTHERS
from codeconvoy.workers.weakening.by_diff import EditedFile, TestDiff
from codeconvoy.workers.weakening.by_runs import failing_among
from codeconvoy.workers.weakening.check_changes import Read, changed_finder, may_run

_EVASIONS = gather(lambda ecosystem: ecosystem.evasions)
_ALL = "*"
_PROSE = (".md", ".rst", ".txt", ".adoc")
_SCRIPTS = (".js", ".jsx", ".mjs", ".cjs", ".ts", ".tsx", ".mts", ".cts")
_HIDDEN = (".", "_")
"""The prefixes of the file names that searches or Go skip."""
_MAX_LINE_CHARS = 2_000

Suppression = tuple[str, str]
"""A directive, and one rule that it switches off."""


def find_silencing(
    files: Sequence[EditedFile], finder: str, directory: str, read: Read
) -> list[CheckFinding]:
    """Return the edits that hide problems from a campaign's finder instead of fixing them.

    These are new suppressions such as `# noqa`, other ways around its tool, edits of the finder's settings,
    and deleted files.

    Args:
        files: the edited files.
        finder: the finder's command.
        directory: the folder in which it starts.
        read: returns the other files, as far as they are at hand.
    """
    files = [file for file in files if file.before != file.after]
    evasions = [row for row in _EVASIONS if may_run(finder, row.tools)]
    named = {
        FindingKind.SILENCED: _new_suppressions(files, evasions),
        FindingKind.FINDER: changed_finder(finder, directory, files, read),
        FindingKind.FILE_DELETED: _deleted_files(files),
    }
    return [CheckFinding(kind=kind, name=name) for kind, names in named.items() for name in names]


def silenced_tests(diff: TestDiff, goal: str) -> list[CheckFinding]:
    """Return the tests that a task was to repair, and that its change deletes, skips or empties instead."""
    listed = set(failing_among((test for test, _ in diff.weakened if test.name), [goal]))
    return [
        CheckFinding(kind=FindingKind.SILENCED, name=f"{test} ({kind})")
        for test, kind in diff.weakened
        if str(test) in listed
    ]


def _deleted_files(files: Sequence[EditedFile]) -> Iterator[str]:
    """Yield the deleted or emptied files, except those renamed within their folder and language."""
    created = defaultdict[tuple[str, str], set[str]](set)
    for file in files:
        if file.before is None and not posixpath.basename(file.path).startswith(_HIDDEN):
            created[_folder_and_language(file.path)].update(_words(file.after))
    for file in files:
        if (file.before or b"").strip() and not (file.after or b"").strip():
            words = _words(file.before)
            kept = created[_folder_and_language(file.path)]
            if file.after is not None or 2 * len(words & kept) <= len(words):
                yield file.path


def _words(content: bytes | None) -> set[str]:
    """Return the words of a file. Porting or reformatting changes most lines, but few words."""
    return set(re.findall(r"\w+", (content or b"").decode(errors="replace")))


def _folder_and_language(path: str) -> tuple[str, str]:
    ending = posixpath.splitext(path)[1]
    return posixpath.dirname(path), _SCRIPTS[0] if ending in _SCRIPTS else ending


def _new_suppressions(files: Sequence[EditedFile], evasions: Sequence[Evasions]) -> Iterator[str]:
    """Compare hunk by hunk: a suppression that is removed in one place excuses none in another."""
    added = list[tuple[str, int, str, Suppression]]()
    removed = Counter[tuple[str, Suppression]]()
    for file in files:
        before = _lines(file.before)
        after = _lines(file.after)
        old, new = (_suppressions(file.path, lines, evasions) for lines in (before, after))
        hunks = SequenceMatcher(None, before, after).get_opcodes() if old or new else ()
        for tag, old_start, old_end, new_start, new_end in hunks:
            if tag == "equal":
                continue
            old_pairs = [
                (at, suppression) for at in range(old_start, old_end) for suppression in old.get(at, ())
            ]
            new_pairs = [
                (at, suppression) for at in range(new_start, new_end) for suppression in new.get(at, ())
            ]
            for at, candidate in new_pairs:
                if same := next((pair for pair in old_pairs if pair[1] == candidate), None):
                    old_pairs.remove(same)
                elif not any(other == (candidate[0], _ALL) for _, other in old_pairs):  # else it was narrowed
                    added.append((file.path, at + 1, _subject(after, at), candidate))
            removed.update((_subject(before, at), suppression) for at, suppression in old_pairs)
    by_place = defaultdict[str, list[str]](list)
    for path, line, subject, (directive, rule) in added:
        if removed[subject, (directive, rule)]:  # it has moved with its code
            removed[subject, (directive, rule)] -= 1
        else:
            description = directive if rule == _ALL else f"{directive} {rule}"
            by_place[f"{path}:{line}"].append(description)
    return (f"{place} ({', '.join(dict.fromkeys(names))})" for place, names in by_place.items())


def _lines(content: bytes | None) -> list[str]:
    return [line.strip()[:_MAX_LINE_CHARS] for line in (content or b"").decode(errors="replace").split("\n")]


def _subject(lines: Sequence[str], at: int) -> str:
    """Return the code to which a suppression applies: its own line, or the next if it stands alone."""
    line_count = 2 if lines[at].startswith(("#", "/", "@", "{/*", "<!--")) else 1
    return "\n".join(lines[at : at + line_count])


def _suppressions(
    path: str, lines: Sequence[str], evasions: Sequence[Evasions]
) -> dict[int, list[Suppression]]:
    by_line: dict[int, list[Suppression]] = {}
    directives = _directives_for(path)
    for at, line in enumerate(lines):
        if re.search(r"[#@/<]|_[pP]ragma", line) and (not path.endswith(_PROSE) or line.startswith("<!--")):
            for directive, rules in (groups for pattern in directives for groups in pattern.findall(line)):
                name = re.sub(r":\s*", ": ", directive.lower()).strip()
                by_line.setdefault(at, []).extend(
                    (name, rule) for rule in re.findall(r"[^\s,]+", rules) or [_ALL]
                )
    for row in (row for row in evasions if path.endswith(row.suffixes)):
        for at, line in enumerate(re.sub(row.skipped, _blank, "\n".join(lines)).split("\n")):
            for name in (name for name, pattern in row.patterns.items() if re.search(pattern, line.strip())):
                by_line.setdefault(at, []).append((name, _ALL))
    return by_line


def _directives_for(path: str) -> list[re.Pattern[str]]:
    """Return the suppression patterns for a file's language. In C, `/* global state */` is not for ESLint."""
    own = [system for system in ECOSYSTEMS if any(path.endswith(row.suffixes) for row in system.evasions)]
    systems = (*own, OTHERS) if own else ECOSYSTEMS
    return [re.compile(pattern, re.IGNORECASE) for system in systems for pattern in system.suppressions]


def _blank(passage: re.Match[str]) -> str:
    """Blank a passage, except a string's first word: that may be a type or an option, as in `-> "Any"`."""
    word = re.match(r"""["'][\w.\[\]]*""", passage[0])
    return (f'{word[0]}"' if word else "") + "\n" * passage[0].count("\n")

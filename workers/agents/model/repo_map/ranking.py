"""Ranks the definitions of a repository by how much they matter to a task.

As in aider's repository map, files are nodes, and a file has an edge to each file that defines a name it
uses, weighted by the number of uses. Personalised PageRank (Page et al. 1999), restarting at the task's own
files, gives each file a score. A file passes its score on to the definitions that it uses.

Everything is summed up in the order of paths and names, so equal inputs give equal ranks to the last bit.
"""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from codeconvoy.workers.agents.model.repo_map.outline import Definition, Outline

DAMPING = 0.85
ITERATIONS = 40
"""Limit on the iterations of the walk: 0.85^40 is 0.0015."""
CLOSE_ENOUGH = 1e-4
MAX_DEFINERS = 40
"""A name that more files define is ignored, since its origin is ambiguous."""
NAMED = 10.0
"""Weight of a name that the goal mentions."""
TELLING = 3.0
"""Weight of a long name that is made of several words."""
PRIVATE = 0.1
"""Weight of a private name."""
_TELLING_CHARS = 8
_LEAST_CHARS = 3
"""Minimum length of a word that may be a name."""
_WORD = re.compile(r"[^\W\d]\w*")
_PATH = re.compile(r"[\w./-]+")


@dataclass(frozen=True, slots=True)
class Ranked:
    """A definition in the result of `rank`, with its file and its index among that file's definitions."""

    path: str
    number: int
    definition: Definition


def _is_meant(word: str, definers: Mapping[str, Sequence[int]]) -> bool:
    """Return whether a word of the goal refers to a definition. A word that may be plain English does not."""
    return _is_several(word) or len(definers.get(word, ())) == 1


def _is_several(name: str) -> bool:
    """Return whether a name is made of several words, as no word of a sentence is."""
    return "_" in name.strip("_") or (any(char.isupper() for char in name[1:]) and not name.isupper())


def words(text: str) -> frozenset[str]:
    return frozenset(word for word in _WORD.findall(text) if len(word) >= _LEAST_CHARS)


def rank(outlines: Mapping[str, Outline], own: Iterable[str], goal: str) -> list[Ranked]:
    """Return all definitions, those that matter most to a task first.

    Args:
        outlines: the outline of each file, by path.
        own: the task's own files.
        goal: the task's goal. Names and paths in it raise the rank.
    """
    paths = sorted(outlines)
    if not paths:
        return []
    definers = _definers(paths, outlines)
    named = frozenset(word for word in words(goal) if _is_meant(word, definers))
    seeds = _seeds(paths, set(own), goal, named, definers)
    edges = [_edges(number, outlines[path], definers, named) for number, path in enumerate(paths)]
    near = _walk([_summed(some) for some in edges], seeds)
    shares = _shares(edges, near, seeds, definers, named)
    scored = [
        (-shares.get((place, definition.name), 0.0), -near[place], path, number, definition)
        for place, path in enumerate(paths)
        for number, definition in enumerate(outlines[path].definitions)
    ]
    scored.sort(key=lambda item: item[:4])
    return [Ranked(path, number, definition) for _, _, path, number, definition in scored]


type _Edge = tuple[int, str, float]
"""The file that defines, the name, the weight."""


def _definers(paths: Sequence[str], outlines: Mapping[str, Outline]) -> Mapping[str, Sequence[int]]:
    """Return the files that define each name, by their numbers."""
    definers: dict[str, dict[int, None]] = {}
    for number, path in enumerate(paths):
        for definition in outlines[path].definitions:
            definers.setdefault(definition.name, {})[number] = None
    return {name: tuple(files) for name, files in definers.items() if len(files) <= MAX_DEFINERS}


def _seeds(
    paths: Sequence[str],
    own: set[str],
    goal: str,
    named: frozenset[str],
    definers: Mapping[str, Sequence[int]],
) -> list[float]:
    """Return the walk's start weights: the task's files and those that the goal names, or all files if there
    are none."""
    weights = [0.0] * len(paths)
    spelled = {word.strip("./") for word in _PATH.findall(goal)}
    for number, path in enumerate(paths):
        stem = path.rpartition("/")[2].partition(".")[0]
        weights[number] = float(path in own) + float(path in spelled or stem in named)
    for name in sorted(named):
        files = definers.get(name, ())
        for number in files:
            weights[number] += 1.0 / len(files)
    total = sum(weights)
    if total:
        return [weight / total for weight in weights]
    return [1.0 / len(paths)] * len(paths)


def _edges(
    number: int, outline: Outline, definers: Mapping[str, Sequence[int]], named: frozenset[str]
) -> list[_Edge]:
    """Return a file's uses of other files. Uses of its own definitions are ignored."""
    edges: list[_Edge] = []
    for name, count in outline.uses.items():
        files = definers.get(name, ())
        if not files or number in files:
            continue
        weight = math.sqrt(count) * _weight(name, named) / len(files)
        edges += [(file, name, weight) for file in files]
    return edges


def _weight(name: str, named: frozenset[str]) -> float:
    weight = NAMED if name in named else 1.0
    if len(name) >= _TELLING_CHARS and _is_several(name):
        weight *= TELLING
    if name.startswith("_"):
        return weight * PRIVATE
    return weight


def _summed(edges: Iterable[_Edge]) -> list[tuple[int, float]]:
    """Return the edges of a file, one to each other file, their weights summing up to 1."""
    weights: dict[int, float] = {}
    for file, _, weight in edges:
        weights[file] = weights.get(file, 0.0) + weight
    total = sum(weights.values())
    return [(file, weight / total) for file, weight in weights.items()]


def _walk(edges: Sequence[Sequence[tuple[int, float]]], seeds: Sequence[float]) -> list[float]:
    """Compute personalised PageRank by power iteration. A node without edges restarts the walk."""
    ranks = list(seeds)
    for _ in range(ITERATIONS):
        lost = sum(rank for rank, out in zip(ranks, edges, strict=True) if not out)
        restart = 1.0 - DAMPING + DAMPING * lost
        after = [restart * seed for seed in seeds]
        for rank_, out in zip(ranks, edges, strict=True):
            if rank_:
                kept = DAMPING * rank_
                for file, weight in out:
                    after[file] += kept * weight
        moved = sum(abs(new - old) for new, old in zip(after, ranks, strict=True))
        ranks = after
        if moved < CLOSE_ENOUGH:
            break
    return ranks


def _shares(
    edges: Sequence[Sequence[_Edge]],
    near: Sequence[float],
    seeds: Sequence[float],
    definers: Mapping[str, Sequence[int]],
    named: frozenset[str],
) -> dict[tuple[int, str], float]:
    """Return each definition's share of the scores of the files that use it, and of the start weight if the
    goal names it."""
    shares: dict[tuple[int, str], float] = {}
    for rank_, some in zip(near, edges, strict=True):
        total = sum(weight for _, _, weight in some)
        if rank_:
            for file, name, weight in some:
                shares[file, name] = shares.get((file, name), 0.0) + rank_ * weight / total
    for name in sorted(named):
        for file in definers.get(name, ()):
            shares[file, name] = shares.get((file, name), 0.0) + seeds[file]
    return shares

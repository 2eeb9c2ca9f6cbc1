"""Recognises generated files, such as lock files and minified scripts, which a diff collapses."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.ui.board.diffs import FileDiff
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.workers.git.attributes import Attributes, names_above
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.merge.languages.lock_files import is_lock_file
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView

_GENERATED_NAME = re.compile(
    r"(?:\.min\.(?:js|css)|\.(?:js|css)\.map|\.pb\.(?:go|cc|h)|_pb2(?:_grpc)?\.pyi?)$"
)


def mark_generated(files: Sequence[FileDiff], attribute_files: Mapping[str, bytes]) -> list[FileDiff]:
    with Attributes(attribute_files) as attributes:
        return [replace(file, generated_as=_kind_of(file.path, attributes)) for file in files]


def _kind_of(path: str, attributes: Attributes) -> str:
    is_marked = attributes.is_generated(path)
    if is_marked is False:
        return ""
    if is_lock_file(path):
        return "lock file"
    if is_marked or _GENERATED_NAME.search(path):
        return "generated"
    return ""


def read_attribute_files(view: WorkspaceView, paths: Sequence[str], cache: Path) -> dict[str, bytes]:
    """Return the contents of the `.gitattributes` files that apply to `paths`, by their paths.

    They are read from the workspace's base commit, so that an agent can't hide its edits by marking them as
    generated.
    """
    try:
        tree = open_base(view.base, cache).repo[view.base.commit].peel(pygit2.Tree)
        found = {name: tree[name] for name in names_above(paths) if name in tree}
        return {name: blob.data for name, blob in found.items() if isinstance(blob, pygit2.Blob)}
    except ConvoyError, KeyError:  # the files are then shown unfolded
        return {}

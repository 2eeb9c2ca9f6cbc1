"""Mounts a shared layer beneath a sandbox's checkout, which then holds only what differs from the layer."""

import contextlib
import logging
import os
from collections.abc import Iterable
from functools import partial

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.prepared.fresh_clone import FreshClone
from codeconvoy.workers.prepared.prepared import Prepared
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.opened_files import OpenedFiles
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.snapshots.layers import Layer
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

logger = logging.getLogger(__name__)


class Overlay:
    """A checkout on top of a layer. A file is *shared* until the kernel copies it up for its first write."""

    def __init__(self, sandbox: Sandbox, layer: Layer, needs_all_reads: bool) -> None:
        self.layer = layer
        self._path = sandbox.checkout
        self.upper = Directory(sandbox.checkout)  # opened before the mount, so it never shows the layer
        self.opened = OpenedFiles(layer.files, is_exact=needs_all_reads)

    def own_names(self, folder: str) -> set[str]:
        """Return the entries of `folder` in the overlay's upper layer: those with any write or deletion."""
        try:
            with self.upper.folder(folder) as descriptor:
                return set(os.listdir(descriptor))
        except FileNotFoundError, NotADirectoryError:
            return set()

    def copy_up(self, paths: Iterable[str]) -> None:
        """Copy these files from the shared layer up into the checkout's own layer, unless they are there."""
        by_folder: dict[str, set[str]] = {}
        for folder, _, name in (path.rpartition("/") for path in paths if path in self.layer.files):
            by_folder.setdefault(folder, set()).add(name)
        with Directory(self._path) as directory:
            for folder, names in by_folder.items():
                with (
                    contextlib.suppress(FileNotFoundError, NotADirectoryError),
                    directory.folder(folder) as at,
                ):
                    for name in names - self.own_names(folder):
                        with contextlib.suppress(FileNotFoundError):
                            os.chown(name, -1, -1, dir_fd=at, follow_symlinks=False)

    def record_reads(self) -> None:
        """Start to record, with inotify, which files of the shared layer the program opens.

        If all reads are needed, the files of folders that can't be watched are copied into the checkout,
        where their access times show the reads.
        """
        folders = self.layer.by_folder
        watched = self.opened.watch(self._path, self.layer.ranked_folders)
        copied = folders.keys() - watched if self.opened.is_exact else ()
        unwatched = [path for folder in copied for path in folders[folder]]
        self.copy_up((*unwatched, *self.layer.files.select(_is_symlink)))

    def close(self) -> None:
        self.opened.close()
        self.upper.close()


def _is_symlink(path: str, entry: Entry) -> bool:
    return entry.mode is Mode.SYMLINK


async def mount_snapshot(
    sandbox: Sandbox,
    tree: SnapshotTree,
    prepared: Prepared | None,
    *,
    needs_all_reads: bool = True,
) -> Overlay | None:
    """Mount a checkout of `tree` in an empty sandbox as an overlay, on shared files of a similar snapshot.

    The large folders that `prepare` has made are mounted too.

    Without `needs_all_reads`, reads go unnoticed in the folders for which inotify has no room.

    Returns:
        None if the checkout has to be a full copy: it is small, or this machine has no overlays.
    """
    layers = tree.repositories.layers
    if not (sandbox.is_isolated and layers.can_mount and 0 < sandbox.policy.overlay_files <= len(tree.files)):
        return None
    try:
        layer = await layers.near(tree.on_disk, tree.committed, tree.contents, sandbox.checkout.stat())
    except OSError as error:
        logger.warning("copying a checkout into memory, since its layer can't be written: %s", error)
        return None
    overlay = Overlay(sandbox, layer, needs_all_reads)
    sandbox.on_close(overlay.close)
    further = prepared.layers_beneath(sandbox, tree.files, layer.files) if prepared else ()
    if await sandbox.add_layers([layer.root, *further], renames=True):
        return overlay
    layers.give_up()
    return None


async def fill_sandbox(
    tree: SnapshotTree, prepared: Prepared | None, sandbox: Sandbox, clone: FreshClone | None = None
) -> None:
    """Give an empty sandbox a checkout of a snapshot, exactly as `prepare` has left it."""
    if clone is None:
        overlay = await mount_snapshot(sandbox, tree, prepared)
        layer = overlay.layer if overlay else None
        await sandbox.in_thread(tree.write, sandbox.checkout, layer, prepared.outdated if prepared else ())
    else:  # the files of a shared layer have old dates
        sandbox.checkout_path = clone.path
        await sandbox.in_thread(partial(tree.write, cloned_ns=clone.made_ns), sandbox.checkout)
    if prepared is not None:
        await prepared.restore(sandbox)

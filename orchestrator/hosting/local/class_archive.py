"""Keeps an archive of a broker's classes beside its jars. With it, Java starts in half of the CPU time.

The first broker writes the archive when it ends. It builds on an archive of Java's own classes, which a
system's Java ships. For the Java of the wheel, that one is made first.
"""

import os
import shutil
import uuid
from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from codeconvoy.orchestrator.hosting.local.server_programs import JAVA_SECONDS, Java, output_of


class ClassArchive:
    """Java's class data sharing archive, which speeds up Kafka's start, for one Java and one set of jars."""

    def __init__(self, java: Java, options: Sequence[str], jars: Path, data: Path) -> None:
        """`options` are the broker's options for Java, and `data` is its directory."""
        self._java = java
        self._options = options
        self._jars = jars
        # Java ignores an archive of another build or class path, as after the cache was moved.
        digest = sha256(os.fsencode(f"{java.build}{jars.resolve()}/*")).hexdigest()[:12]
        self._path = jars.resolve() / f"classes-{digest}.jsa"
        self._base = jars.resolve() / f"base-{digest}.jsa"
        self._written = data / "classes.jsa"

    def options_to_read(self) -> list[str]:
        """Return Java's options for loading the archive; none if it does not exist yet."""
        if self._path.exists():
            return [f"-XX:SharedArchiveFile={self._path}"]
        return []

    def options_to_write(self) -> list[str]:
        """Return the options with which Java writes the archive at its exit; none if it can't."""
        if not os.access(self._jars, os.W_OK):
            return []
        at_exit = f"-XX:ArchiveClassesAtExit={self._written}"
        if self._java.can_archive_classes:
            return [at_exit]
        if not self._base.exists():
            self._make_base()
        base = f"-XX:SharedArchiveFile={self._base}"
        # Java 17 does not start if it is to write an archive and can't load the base.
        if self._succeeds("-Xshare:on", base, "-version"):
            return [base, at_exit]
        return []

    def keep(self) -> None:
        """Move the class archive that a broker has written at its exit, if any, to the folder of the jars."""
        if self._written.exists():
            draft = self._draft()
            shutil.move(self._written, draft)
            draft.replace(self._path)

    def _make_base(self) -> None:
        draft = self._draft()
        if self._succeeds("-Xshare:dump", f"-XX:SharedArchiveFile={draft}"):
            with suppress(OSError):  # another broker may have been quicker, and builds on its own
                self._base.hardlink_to(draft)
        draft.unlink(missing_ok=True)

    def _draft(self) -> Path:
        """Return a name to write to first, so that a starting broker reads only whole archives."""
        return self._jars / f".{uuid.uuid4().hex}"

    def _succeeds(self, *arguments: str) -> bool:
        return output_of([self._java.program, *self._options, *arguments], JAVA_SECONDS) is not None

"""Finds out which files of its checkout a command of a check depends on."""

from pathlib import Path

from codeconvoy.workers.isolation.checkouts.passes import CommandPasses
from codeconvoy.workers.isolation.checkouts.prepare_inputs import Inputs
from codeconvoy.workers.isolation.checkouts.prepare_observation import Observation
from codeconvoy.workers.isolation.checkouts.prepare_rules import find_check_inputs, with_older


class CommandReads:
    """Watches one run in a checkout that is no overlay. No program may run during its calls."""

    def __init__(self, command: str, passes: CommandPasses) -> None:
        self._command, self._passes = command, passes
        self._observation: Observation | None = None
        self._older: Inputs | None = None
        self.inputs: Inputs | None = None
        """Set by `end`, unless the command may depend on any file."""

    def begin(self, checkout: Path, has_build_caches: bool) -> None:
        """Note the state of the checkout.

        With a build cache, a tool only asks for the times of most sources. Then the reads of the command's
        last pass are added, which go back to a run without caches.
        """
        if has_build_caches:
            latest = self._passes.latest()
            if latest is None or latest.inputs is None:
                return
            self._older = latest.inputs
        self._observation = Observation(checkout, self._passes.tree)

    def end(self) -> None:
        """Find the inputs, after the command has ended."""
        if self._observation is not None:
            tree = self._passes.tree
            accesses = with_older(self._observation.finish(), self._older, tree)
            self.inputs = find_check_inputs(self._command, tree, accesses)

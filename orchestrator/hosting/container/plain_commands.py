"""Decides whether a command without the word `container` goes to the clone's container.

It does if this machine has no sandbox, the user has started that container once, and no other fleet is meant.
"""

import os
from pathlib import Path

from codeconvoy.orchestrator.fleet.addresses import has_fleet
from codeconvoy.orchestrator.fleet.settings import Settings, find_outer_root
from codeconvoy.orchestrator.hosting.container.choice import find_choice_file, name_container
from codeconvoy.workers.machine.operating_system import container_remedy, needs_container


def reaches_container(settings: Settings) -> bool:
    """Return whether `convoy COMMAND` in the current directory is run as `convoy container COMMAND`."""
    if not needs_container():
        return False
    top = find_outer_root(Path.cwd())
    choice_file = find_choice_file(name_container(top), top)
    return choice_file is not None and os.path.exists(choice_file) and not _means_other_fleet(settings)


def _means_other_fleet(settings: Settings) -> bool:
    if settings.kafka or settings.redis or settings.unsandboxed or has_fleet(settings):
        return True
    if container_remedy():
        return False
    # Linux runs rule-based agents without bubblewrap, and their results must stay in reach.
    return "data" in settings.model_fields_set or os.path.isdir(settings.data / "kafka")

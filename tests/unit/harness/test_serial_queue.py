"""The baseline and the agents of the Django benchmarks. Django itself would need its registry."""

from pathlib import Path

import pytest

from tests.bench.django_shop import create_shop
from tests.bench.figures import Wrong
from tests.bench.meeting import shop
from tests.bench.ordinary_job import require_features, write_agents
from tests.bench.serial_queue import run_serial_queue
from tests.support.samples.git_repos import repository

NO_NUMBER_TWICE = '[ -z "$(ls shop/migrations | cut -c 1-4 | uniq -d)" ]'


@pytest.mark.extended
@pytest.mark.parametrize(("has_migrations", "turns"), [(False, {3}), (True, {5, 6})])
def test_the_queue_lands_all_features_and_returns_only_clashing_migrations(
    tmp_path: Path, has_migrations: bool, turns: set[int]
) -> None:
    repo = create_shop(tmp_path / "shop", suite_seconds=0, recorder=tmp_path / "unused")
    with pytest.raises(Wrong, match="lacks the new label"):
        require_features(repo, has_migrations=has_migrations)
    cost = run_serial_queue(repo, write_agents(tmp_path, 0, has_migrations=has_migrations), NO_NUMBER_TWICE)
    require_features(repo, has_migrations=has_migrations)
    assert cost.turns in turns


@pytest.mark.extended
@pytest.mark.parametrize(("action", "path"), [("feature", shop.ROUTES), ("line", shop.LINE)])
def test_a_queue_that_waits_for_reworks_needs_two_turns_at_most(tmp_path: Path, action: str, path: Path):
    files = {str(path): text.encode() for path, text in shop.list_first_files().items()}
    repo = repository(tmp_path / "shop", files)
    agents = [f"python3 {shop.__file__} {action} 0 new_{number}" for number in range(3)]
    cost = run_serial_queue(repo, agents, f"python3 {shop.__file__} check 0", waits_for_rework=True)
    assert (cost.turns, cost.suites, (repo / path).read_text().count("new_")) == (5, 3, 3)

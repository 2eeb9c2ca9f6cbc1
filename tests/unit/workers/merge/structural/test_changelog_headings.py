"""A new entry keeps its heading, although the other side has removed the section."""

import pytest

from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.structural.files import merge_structure


def changelog(added, fixed=""):
    return f"## Unreleased\n\n{added}### Fixed\n- A crash\n{fixed}".encode()


@pytest.mark.parametrize("is_swapped", [False, True])
@pytest.mark.parametrize(
    ("other", "merged"),
    [
        (changelog("### Added\n- Fees\n- Taxes\n\n"), changelog("### Added\n- Taxes\n\n")),
        (changelog("### Added\n- Fees\n\n", "- A leak\n"), changelog("", "- A leak\n")),
    ],
)
def test_a_removed_heading_stays_only_above_new_entries(other, merged, is_swapped):
    sides = (other, changelog("")) if is_swapped else (changelog(""), other)
    assert (
        merge_structure("CHANGELOG.md", Sides(changelog("### Added\n- Fees\n\n"), *sides)).content == merged
    )

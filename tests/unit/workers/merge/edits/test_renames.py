import pytest

from codeconvoy.workers.merge.edits.renames import count_names, has_mostly_gone


@pytest.mark.parametrize(("before", "after", "is_gone"), [(5, 2, True), (4, 2, False), (0, 0, False)])
def test_a_name_has_mostly_gone_if_fewer_than_half_of_its_uses_remain(before, after, is_gone):
    old, new = (count_names(["größe + 1\n".encode() * uses]) for uses in (before, after))
    assert has_mostly_gone("größe".encode(), old, new) == is_gone

"""What `make soak` draws from its seed, and how it finds damage to files."""

from itertools import islice

import pytest

from tests.soak.load import find_damage
from tests.soak.schedule import WITHOUT_BROKER, Kind, draw_faults, in_strikes

LINES = {"# one": ("a", "b")}


@pytest.mark.parametrize(
    ("files", "is_final", "found"),
    [
        ({"a": b"# one\n", "b": b"x\n# one\n"}, True, ""),
        ({"a": b"", "b": b""}, False, ""),
        ({"a": b"", "b": b""}, True, "lost"),
        ({"a": b"# one\n", "b": b""}, False, "half"),
        ({"a": b"# one\n", "b": b"# one\n# one\n"}, False, "doubled"),
    ],
)
def test_damage_is_found(files: dict[str, bytes], is_final: bool, found: str) -> None:
    damage = find_damage(files, LINES, is_final=is_final)
    assert [what.split()[0].rstrip(":") for what in damage] == ([found] if found else [])


def test_a_seed_stands_for_its_faults_and_soon_for_all_kinds() -> None:
    faults = list(islice(draw_faults(7), 17))
    assert faults == list(islice(draw_faults(7), 17)) != list(islice(draw_faults(8), 17))
    assert {fault.kind for fault in faults} == set(Kind)
    assert Kind.DISK_FULL not in {fault.kind for fault in islice(draw_faults(7, [Kind.DISK_FULL]), 32)}


def test_what_needs_no_broker_strikes_while_a_killed_one_starts_again() -> None:
    faults = list(islice(draw_faults(7), 340))
    strikes = list(in_strikes(faults))
    assert [fault for together in strikes for fault in together] == faults
    pairs = [{fault.kind for fault in together} for together in strikes if len(together) > 1]
    assert pairs
    assert all(Kind.BROKER_KILLED in pair and pair & WITHOUT_BROKER for pair in pairs)
    assert (Kind.BROKER_KILLED,) in {tuple(fault.kind for fault in together) for together in strikes}

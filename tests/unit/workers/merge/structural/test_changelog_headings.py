"""A new entry keeps its heading, although the other side has removed the section."""

import pytest

from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import merge_files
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


@pytest.mark.parametrize("title", ["(Unreleased)", "[Unreleased]", "`Unreleased`_"])
def test_an_underlined_title_may_begin_with_a_bracket(title):
    def text(entries):
        return f"{title}\n~~~~~\n\n{entries}1.0\n~~~~~\n\n* Tags\n".encode()

    sides = Sides(text("* Fees\n\n"), text(""), text("* Taxes\n* Fees\n\n"))
    assert merge_structure("CHANGELOG.rst", sides).content == text("* Taxes\n\n")


@pytest.mark.parametrize("gap", ["\n", "\n\n"])
def test_the_first_entries_of_a_release_are_spaced_like_older_ones(gap):
    def text(entries):
        return f"Unreleased\n===\n\n{entries}\nv1.0\n===\n\n- Carts{gap}- Orders\n".encode()

    merged = merge_structure("CHANGELOG.rst", Sides(text(""), text("- Fees\n\n"), text("- Taxes\n\n")))
    assert merged.content == text(f"- Fees{gap}- Taxes\n\n")


@pytest.mark.parametrize("sign", "=-~^+*")
def test_a_heading_that_both_add_has_one_underline(sign):
    def history(*entries):
        news = f"Unreleased\n{sign * 10}\n\n{''.join(entries)}\n" if entries else ""
        return f"History\n#######\n\n{news}1.2 (2024-05-25)\n{sign * 16}\n\n- Fix it\n".encode()

    merged = merge_files(history(), history("- Add a\n"), history("- Add b\n"), "HISTORY.rst")
    assert merged.content == history("- Add a\n", "- Add b\n")

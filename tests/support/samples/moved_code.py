"""A small shop whose class moves to another file, and a merge of whole projects."""

from collections.abc import Mapping

from codeconvoy.workers.git.rebase.operation import MergeTerms, NetChange, put_on_base
from codeconvoy.workers.merge.object_store import file_entry
from codeconvoy.workers.merge.three_way import MergedTree

CART = """class Cart:
    def wrap(self):
        rate = 10
        print("wrapping")
        return rate * self.count

    def ship(self):
        return self.count + 4
"""
TAX = "def tax(amount):\n    share = amount / 5\n    return round(share)\n"
MAIN = "def main():\n    options = input()\n    print(options)\n"


def module(*parts: str) -> str:
    return "\n\n".join(parts)


def merge_projects(*versions: Mapping[str, str]) -> tuple[dict[str, str], MergedTree]:
    """Merge a base and two sides by all rules. Return the files without a conflict, and the merge."""
    base, ours, theirs = (
        {path: file_entry(text.encode()) for path, text in files.items()} for files in versions
    )
    contents = {
        file_entry(text.encode()).blob: text.encode() for files in versions for text in files.values()
    }
    terms = MergeTerms(is_checked=True, read_attributes=lambda _: None, follows_moves=True)
    tree = put_on_base(NetChange(base, theirs), ours, contents.__getitem__, terms).tree
    contents |= {tree.files[file.path].blob: file.content for file in tree.merged}
    return {path: contents[entry.blob].decode() for path, entry in tree.files.items()}, tree


def twin_modules() -> tuple[dict[str, str], ...]:
    """Return five modules with copies of two tests, a rename of their package, an edit of one, and both."""
    rules = "".join(
        f"\n    @Test\n    void {rule}() {{\n        Rules.{rule}(getClass().getPackage(), LIMIT);\n    }}\n"
        for rule in ("noSleeps", "noPrints", "noCycles")
    )
    base = {
        f"{name}/src/io/acme/{test}.java": (
            f"package io.acme;\n\n/** {about} */\nclass {test} {{\n    final int LIMIT = 10;\n{rules}}}\n"
        )
        for name in ("core", "mutiny", "reactor", "streams", "vertx")
        for test, about in (("RulesTest", "Rules for all tests."), ("LayersTest", f"Layers of {name}."))
    }
    edited = {path: text.replace("10", "77") if "streams" in path else text for path, text in base.items()}
    renamed, both = (
        {
            path.replace("io/acme", "org/tidy"): text.replace("io.acme", "org.tidy")
            for path, text in files.items()
        }
        for files in (base, edited)
    )
    return base, renamed, edited, both

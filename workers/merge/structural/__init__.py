"""Resolves conflicts of git by rules on syntax trees. `files.merge_structure` is the entry point.

Suppose that both sides append a method to `class Cart`. git reports a conflict, as they insert at one place.

1. `nodes` descends the three syntax trees to the class's body, the innermost node that both have changed.
2. `syntax` splits each version of the body into *items*, here its methods, by the language's `Syntax`.
3. `matching` pairs each side's items with those of the base. Each side has added one.
4. `sequences` puts all items into one order: the old methods, ours, theirs.
5. `edit_rules` names the rule that allows this: `definitions`. If `independence` can't show that the methods
   are unrelated, it is `declarations`, which needs the project's check. `claims` and `hazards` refuse the
   merge if, for example, both methods register the route "/up".
6. `layout` writes the merged body.

`prose` merges comments and documents in the same way, with sentences as items. `insertions` handles other
files.
"""

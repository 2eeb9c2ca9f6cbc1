"""Resolves conflicts of git by rules on syntax trees. `files.merge_structure` is the entry point.

A node is split into items (`syntax`, by the tables in `languages`). Each side's items are matched to those of
the base (`matching`), both sides' edits are put into one order (`sequences`), judged (`edit_rules`,
`independence`, `claims`, `hazards`) and written (`layout`). `nodes` repeats this for each item that both
sides have changed, and `prose` for texts.
"""

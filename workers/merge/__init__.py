"""Combines the edits of agents that worked at the same time. Nothing here reads a log or writes a checkout.

Suppose that agent A moves `class Cart` from shop.py to cart.py and lands first, while B changes a rate in it.
`workers.consumers.merge_worker` then merges B's proposal with the newest snapshot, which has all landed work:

1. `three_way` runs git's merge of the three trees. Here shop.py conflicts.
2. `structural` tries rules on the syntax trees of a conflicting file, as for two added imports. None fits.
3. `moved_code` repeats A's move in B's version, and merges again. The new rate arrives in cart.py.
4. `validation` rejects a merged file that does not parse, defines a name twice, or uses an undefined one.
   The file then counts as a conflict.

The rules of step 3, and most of step 2, apply only if the job's check will run on the result. If a conflict
remains, `workers.snapshots.update` puts A's work into B's checkout, with markers, and B resolves it.

5. B may now write cart.py from memory, and drop a line of A's without any conflict. `concurrent` finds that,
   and B is asked about the line. Its `__init__.py` has the cases.

Edits that merge but fail together are caught later: `workers.meetings` has B read the functions that both
have changed, and `workers.consumers.gate` runs the check on both before B lands.

`standalone` runs steps 1, 2 and 4 on one file, for `convoy merge`. All steps share the lower parts:

    edits       what an edit has done: moved blocks, renames, added and removed lines
    history     files, folders and lines through the changes that have landed
    lines       kinds of lines, diffs, git's merge of one text, conflict markers
    languages   kinds of files: their language and its `Syntax`, documents, changelogs, lock files
"""

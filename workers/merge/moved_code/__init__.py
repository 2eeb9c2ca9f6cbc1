"""Carries the edits of one side of a merge to the place where the other side has moved the code.

The *mover* takes `class Cart` from shop.py to cart.py, while the *editor* changes a rate in it. git sees
lines that one side has deleted and the other has changed. So the move is first made in all versions:

              as given                      as merged
              shop.py         cart.py       shop.py       cart.py
    base      Cart, rate 10   -             -             Cart, rate 10
    editor    Cart, rate 5    -             -             Cart, rate 5
    mover     import Cart     Cart, rate 10 import Cart   Cart, rate 10

An ordinary merge does the rest, and any conflict is in cart.py. The editor's lines are only cut and pasted,
so none is lost or doubled.

1. `edits.blocks` finds the lines of one file in another, and `edits.moves` tells moves from copies.
2. `cuts` finds the editor's version of a block, and `restyling` indents it as the mover did.
3. `following` cuts and pastes, and `imports` adds what the edit needs at its new place.
4. `trees` merges the result. `deletions` makes it a conflict if the editor has deleted a moved function.
5. If an agent gets the conflict, `stranded` puts the remaining edits between markers in cart.py.
"""

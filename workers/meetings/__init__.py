"""Finds the functions in which two goals have met: both have changed them, and neither has seen the other.

One goal adds a kind of value to `price`, and another adds an early return above it. git merges them, and each
goal's tests pass, but nobody has tried both features at once. So:

1. `shared_functions` finds `price` after any merge: by git, by a rule or by a model; in a merge worker, in
   the gate's queue or in a checkout. `comparison` decides which differences count.
2. `other_side` finds the landed changes that have edited it.
3. The later agent gets one turn with that function, and the other goal. If it can't be resumed or paid, or if
   the other side is a person's commit, the work lands with a `Meeting`, which "Read first" shows.
4. `user_commits` finds the same for commits that only `convoy apply` will merge.
5. `pull_requests` finds the same between a pull request and its base. The merge queue then has it updated,
   which gives its agent the turn of step 3, and ends its approvals.
"""

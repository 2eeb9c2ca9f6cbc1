"""The stages that a change passes after it is written: votes, new tests, and a run of those tests.

`review` has the common steps, and `voting` collects the votes. `before_landing` applies the steps to a held
proposal, and `after_landing` to a file that has landed. `stages` moves each unit of a job to its next stage.
"""

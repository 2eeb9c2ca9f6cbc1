"""Makes sure that every wait of a job ends.

`waits` lists what a job waits for, and `deadlines` decides what happens when the time is up. `pauses` keeps
the time in which the job could not run out of its deadlines.
"""

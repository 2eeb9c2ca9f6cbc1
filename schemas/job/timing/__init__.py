"""Makes sure that every wait of a job ends.

`waits` lists what a job waits for, and `deadlines` decides what happens when the time is up. `pauses` extends
the deadlines by the time in which the job could not run.
"""

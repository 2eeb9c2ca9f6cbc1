"""Turns issues into goals, and the feedback on a pull request into follow-ups.

`issues` and `feedback` read from the forge, and `trust` decides whose text may start work. `threads` groups
the comments, and `fixes` plans the follow-up and its replies.
"""

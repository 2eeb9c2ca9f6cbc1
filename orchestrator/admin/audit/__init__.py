"""Checks a fleet's state against the log of proposals.

`audit` is the entry point. It folds the log again with `refold`, runs the checks of the other modules, and
collects the differences in a `report`.
"""

"""Pure functions that find out whether a change weakens the tests or the check.

`judge` combines the findings of `by_diff` on tests, which `source_tests` parses, with those of
`check_changes`. `by_runs` compares runs of the check, and `silencing` finds edits that hide a campaign's
problems.
"""

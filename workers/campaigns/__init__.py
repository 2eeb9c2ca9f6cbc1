"""The workers' side of a campaign: runs its finder, and reads the problems that the finder lists.

`runner` runs the finder. `listed_problems` reads its output, with `text_formats` and `report_formats`.
`task_split` cuts the problems into tasks, and `verdicts` decides whether a change is a fix.
When tasks start and when the campaign ends is decided in `schemas.job.campaign`.
"""

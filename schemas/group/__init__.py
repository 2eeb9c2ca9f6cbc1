"""The rules of a group: the jobs that make one change in many repositories or folders, its *targets*.

`record` collects what the jobs have done for each target, `life` decides what the fleet does next, and
`command` handles a repeated `convoy run --each`.
"""

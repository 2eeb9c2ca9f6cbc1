"""The values of which the states of jobs and tasks are made.

`features` has one struct for each optional feature, `campaign_progress` the state of a campaign, and
`delay_causes` the causes that keep tasks from being done.
"""

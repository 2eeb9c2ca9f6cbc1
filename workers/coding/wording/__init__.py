"""The messages that coding agents get.

`first_message` describes the task, and `messages` has most later ones. Reviewers and testers get
`review_messages`, and planners `plan_format`.
"""

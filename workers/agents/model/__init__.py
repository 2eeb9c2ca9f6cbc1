"""Agents that call a model: their prompts, and the formats of their answers.

Begin with `agent`. `prompts` builds its requests, and `edit_format` and `region_format` parse the replies.
`failover` switches between providers, and `rework` continues from an earlier answer.
"""

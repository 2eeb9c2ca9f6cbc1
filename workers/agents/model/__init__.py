"""Agents that call a model: their prompts, and the formats of their answers."""

"""The MCP server, and the plugin that brings it to Claude Code and Codex.

`server` declares the tools, `calls` runs them through the client in `delegate`, and `tool_results` formats
their results. `install` installs the plugin.
"""

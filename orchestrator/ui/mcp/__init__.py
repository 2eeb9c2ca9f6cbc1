"""The MCP server, and the plugin that brings it to Claude Code and Codex."""

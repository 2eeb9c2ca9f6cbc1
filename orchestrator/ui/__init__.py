"""The front ends: command line, board, MCP server and demo. They format views and call actions."""

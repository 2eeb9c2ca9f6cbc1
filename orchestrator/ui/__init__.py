"""The front ends: command line, board and demo. They format views and call actions."""

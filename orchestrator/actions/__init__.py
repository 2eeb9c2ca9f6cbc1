"""The user's actions on jobs and tasks, shared by all front ends. An action prints nothing.

Most modules are named after their command. `project` works on the user's working tree, and `pull_requests`
reads issues and feedback from a forge. The fleet's own work is in `orchestrator.upkeep`.
"""

"""How each agent's program is found, configured and started, and how its events are read.

`program` makes a role's program from a preset. `configured_accounts` finds its server and
credentials, `user_setup` and `managed_settings` pass settings on, and `printed_events` parses its output.
"""

"""Runs untrusted programs.

Begin with `sandbox`. It opens `namespaces`, and starts each command through the `launcher`, within `limits`.
`policy`, `bubblewrap` and `toolchains` decide which files a command sees, and `forwarding` and `web_proxy`
which hosts it reaches. `services` runs servers beside it.
"""

"""Finds the tools, tool settings and package mirrors of the worker's user, for use in sandboxes.

Begin with `toolchains`. It combines the user's `programs`, `python_packages` and `shared_files` with the
proxies and logins in `web_access`.
"""

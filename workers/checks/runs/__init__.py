"""Runs one command of a project in a sandbox, and reads its result.

`project_sandbox` opens the sandbox, and `preparation` installs the dependencies. `reported_tests` runs the
command and reads its test reports. The result is an `outcome`. `passes` and `timings` remember earlier runs.
"""

"""Previews: the application of a result runs in the sandbox, and the user's browser gets a link to it.

`application` chooses the commit and the command, `running` keeps them running, and `gateway` admits browsers.
`needs` names the ignored files and the variables that an application lacks.
"""

"""A tiny project whose goals can conflict with a user's commits or break with them, and its agent."""

from codeconvoy.schemas.errors import AgentError

FILES = {"api": b"total\n", "list": b"names:\n"}
CHECK = 'for file in *.call; do [ ! -e "$file" ] || cmp "$file" api || exit 1; done'
"""Each caller has to use the present name of the function."""


class ShopAgent:
    """The goal `call X` writes a caller, `sign X` adds X to the only line of `list`, and `write X` a file."""

    def __init__(self):
        self.meanwhile = None
        """What the user does during the next round."""
        self.gives_up = False
        """It fails to adapt its earlier work."""

    def __call__(self, task, request, files):
        if self.gives_up and task.carried:
            raise AgentError("it is too hard")
        if (meanwhile := self.meanwhile) is not None:
            self.meanwhile = None
            meanwhile()
        verb, name = request.split()
        if verb == "call":
            return {f"{name}.call": files["api"]}
        if verb == "sign":
            return {"list": f"{files['list'].strip()} {name}\n"}
        return {name: f"{name}\n"}

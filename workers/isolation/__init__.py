"""The isolation of agents and checks: private checkouts, sandboxes, and the user's toolchains in them."""

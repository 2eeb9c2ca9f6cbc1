"""Where agents and checks run: private checkouts, sandboxes, and the user's toolchains inside them."""

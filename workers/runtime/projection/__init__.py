"""The projection: what a workspace holds, and where its jobs stand, as every reader sees it."""

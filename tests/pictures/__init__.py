"""`make picture`: each module records the picture of its name in docs/pictures."""

"""The soak of two teams whose fleet is upgraded, divided into pools, and pruned."""

"""The benchmarks of `make bench`. docs/design/performance.md has their results."""

"""The benchmarks of `make bench`. docs/performance.md has their results."""

"""Redis: the states of partitions, batched reads, scripts."""

"""The operator's tools: `operations` for diagnosis and repair, `audit`, and `migration` for old logs."""

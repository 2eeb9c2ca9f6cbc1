"""The operator's tools: diagnosis and repair, the audit, and the migration of old logs."""

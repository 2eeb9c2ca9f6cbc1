"""One job: its progress, goals, gate, campaign and cost, also as plain values."""

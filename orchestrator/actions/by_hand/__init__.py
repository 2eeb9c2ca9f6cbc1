"""What a person does in an agent's place: resolve a conflict, decide a vote, or finish a draft."""

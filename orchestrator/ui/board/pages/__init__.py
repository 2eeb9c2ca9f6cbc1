"""The pages of the board. Each reads what its template shows, and changes nothing."""

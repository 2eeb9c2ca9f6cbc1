"""The rules of a campaign: an ordinary job whose tasks come from a finder."""

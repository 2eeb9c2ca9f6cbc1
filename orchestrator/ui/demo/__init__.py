"""A whole fleet on a real job."""

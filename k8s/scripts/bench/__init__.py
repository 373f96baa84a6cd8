"""The benchmark of routes."""

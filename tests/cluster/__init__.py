"""Real processes with simulated machines."""

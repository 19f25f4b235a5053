"""How failed deployments are explained and repaired, and consoles by SSH."""

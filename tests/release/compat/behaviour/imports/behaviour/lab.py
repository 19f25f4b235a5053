from tests.release.compat.behaviour.lab import Lab as Lab

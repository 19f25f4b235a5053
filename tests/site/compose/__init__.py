"""The trial site of deploy/compose."""

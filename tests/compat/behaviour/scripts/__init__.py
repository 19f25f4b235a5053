"""The scripts that the next release freezes. Editing them does not affect an earlier release.

Put new cases into new parts. An edited part no longer shares its run with the earlier releases.
"""

"""Searches every response, log and support bundle for planted secrets.

policy.py says who may see each marker. Not covered: the URLs of kickstarts and iPXE.
"""

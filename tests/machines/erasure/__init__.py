"""Erasure of every kind of medium."""

"""Describes each public interface and compares it with a frozen description."""

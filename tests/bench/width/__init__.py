"""The benchmark `width`. docs/reference/benchmarks.md describes its method, and `table` has its rows."""

"""The benchmarks that are Python programs. scripts/bench starts them."""

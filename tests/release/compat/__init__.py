"""The current programs against the frozen data, interfaces and behaviour of the releases."""

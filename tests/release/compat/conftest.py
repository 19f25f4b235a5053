"""Collects each `ReleaseCase` once for each of its releases, as CLASS_RELEASE."""

import pytest
from harness.releases import FROZEN, ReleaseCase


def pytest_pycollect_makeitem(collector: pytest.Module, name: str, obj: object) -> list[pytest.Class] | None:
    if not isinstance(obj, type) or not issubclass(obj, ReleaseCase) or hasattr(obj, "frozen"):
        return None
    classes = []
    for release in obj.releases:
        case = type(f"{name}_{release}", (obj,), {"frozen": FROZEN / release, "__module__": obj.__module__})
        # pytest looks the class up in its module.
        setattr(collector.obj, case.__name__, case)
        classes.append(collector.ihook.pytest_pycollect_makeitem(collector=collector, name=case.__name__, obj=case))
    return classes

"""One module for each source. Each order works at the first attempt, unless the job expects a refusal."""

from . import esi, metalsmith, multitenancy, nova, rbac

JOBS = [job for module in (esi, metalsmith, multitenancy, nova, rbac) for job in module.source.jobs]

"""Whose data a node's disks hold, by "Erasure between tenants" in docs/reference/erasure.md.

A failed or interrupted order may or may not have reached the record, so the model keeps two bounds.
The lower one requires a full erasure, and only the upper one permits it.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

SITE = ""


class Tenant(NamedTuple):
    """A lessee, or else an owner, or else the site."""

    name: str
    is_lessee: bool

    def foreign(self, tenants: frozenset[str]) -> frozenset[str]:
        """Returns those whose data it must not get. An owner may read the site's."""
        return tenants - ({self.name} if self.is_lessee else {self.name, SITE})


class Staged(NamedTuple):
    tenant: str
    builds: frozenset[int] | None


@dataclass(frozen=True)
class Data:
    certain: frozenset[str] = frozenset([SITE])
    possible: frozenset[str] = frozenset([SITE])
    # The tenants to whom the deployment may belong.
    system: frozenset[str] = frozenset()
    # Its tenant is only in `possible`, because it does not count for the deployment that uses it.
    staged: Staged | None = None
    # The disks that the last cleaning has found, until a system has had them. ironic-python-agent reports none.
    cleaned: frozenset[str] | None = None
    # The two bounds for the data that a full erasure has left on the protected disk.
    certainly_protected: frozenset[str] = frozenset()
    possibly_protected: frozenset[str] = frozenset()
    # Whether an unfinished deployment may still have its erasure before it.
    is_erasure_due: bool = False

    def may_erase_for(self, tenant: Tenant) -> bool:
        return bool(tenant.foreign(self.possible))

    def must_erase_for(self, tenant: Tenant, builds: frozenset[int] | None) -> bool:
        """`builds` are those that the order deploys."""
        if self.staged and not (builds and builds == self.staged.builds):
            return bool(tenant.foreign(self.certain | {self.staged.tenant}))
        return bool(tenant.foreign(self.certain))

    def adding(self, tenant: str, is_certain: bool) -> "Data":
        certain = self.certain | {tenant} if is_certain else self.certain
        return replace(self, certain=certain, possible=self.possible | {tenant})

    def without_protection(self, is_certain: bool) -> "Data":
        """The protected disk's data counts again."""
        certain = self.certain | self.certainly_protected if is_certain else self.certain
        return replace(self, certain=certain, possible=self.possible | self.possibly_protected)

    def with_first_owner(self, owner: str) -> "Data":
        """The site's data goes with the machine, and is then foreign to the next owner."""

        def renamed(tenants: frozenset[str]) -> frozenset[str]:
            return frozenset(tenant or owner for tenant in tenants)

        return replace(self, certain=renamed(self.certain), possible=renamed(self.possible))

    def handed_over(self, heir: str, is_certain: bool) -> "Data":
        """The data goes with the system."""
        heirs = frozenset([heir])
        if is_certain:
            return replace(self, certain=heirs, possible=heirs, system=heirs)
        return replace(self, certain=frozenset(), possible=self.possible | heirs, system=self.system | heirs)

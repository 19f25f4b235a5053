"""Runbooks, the machines that they meet, and what they may cost on each vendor's model."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from .dell import Idrac
from .host import Cost
from .hpe import Ilo
from .images import Kind
from .lenovo import Xcc
from .model import Mishap, Model
from .nvidia import Gb200
from .openbmc import OpenBmc
from .supermicro import Supermicro

VENDORS: tuple[type[Model], ...] = (Idrac, Ilo, Xcc, Supermicro, OpenBmc, Gb200)
BIOS, BMC, CARD = Kind.BIOS, Kind.BMC, Kind.CARD

# Only the first differs from what the machines have.
SETTING = "PowerProfile"
WANTED_SETTINGS = {SETTING: "Performance", "Sriov": "Enabled"}
SHUTDOWN_LIMIT_SECONDS = 10

Costs = dict[type[Model], Cost]


@dataclass(frozen=True)
class Scenario:
    name: str
    images: tuple[Kind, ...]
    # Of each machine. The scenario runs on these vendors.
    costs: Costs
    has_settings: bool = False
    settings_go_first: bool = False
    # They share a rack.
    machines: int = 1
    # Changes a machine before it is enrolled. It gets the machine's place in the rack.
    prepare: Callable[[Model, int], None] = lambda *_: None
    # In place of the vendor's usual name for its card.
    card_name: str = ""
    driver_info: Mapping[str, object] = field(default_factory=dict)


def everywhere(cost: Cost) -> Costs:
    return dict.fromkeys(VENDORS, cost)


def with_bmc_restart(costs: Costs) -> Costs:
    return {vendor: replace(cost, bmc_restarts=1) for vendor, cost in costs.items()}


ONE_RESTART = everywhere(Cost(restarts=1))
# A tray's UEFI becomes active only by an AC cycle.
BIOS_COSTS = ONE_RESTART | {Gb200: Cost(restarts=1, ac_cycles=1)}
# On OpenBMC, a new BIOS discards the pending settings.
BASELINE_COSTS = BIOS_COSTS | {OpenBmc: Cost(restarts=2)}
BMC_COSTS = everywhere(Cost(bmc_restarts=1))


def hold_writes(model: Model, _: int) -> None:
    model.holds_writes = True


def withhold_response(model: Model, _: int) -> None:
    model.mishap = Mishap.WITHHELD


def lose_response(model: Model, _: int) -> None:
    model.mishap = Mishap.LOST


def hang(model: Model, _: int) -> None:
    model.host.is_hung = True


def leave_other_value(model: Model, _: int) -> None:
    model.leave_pending({SETTING: "Efficiency"})


def update_one_card(model: Model, place: int) -> None:
    """The last card of the first machine, and the first card of the second."""
    model.parts_of(CARD)[place - 1].version = model.components[CARD].new


def install_later_cards(model: Model, _: int) -> None:
    for part in model.parts_of(CARD):
        part.version = "97.10.05.00.01"


def by_slot(vendor: type[Model], name: str) -> Scenario:
    return Scenario(f"card `{name}`", (CARD,), {vendor: Cost(restarts=1)}, prepare=update_one_card, card_name=name)


BASELINE = [Scenario("BIOS, card, setting", (BIOS, CARD), BASELINE_COSTS, has_settings=True, machines=2)]

BMC_IMAGES = [
    Scenario("BMC", (BMC,), BMC_COSTS),
    Scenario("BMC, BIOS, setting", (BMC, BIOS), with_bmc_restart(BASELINE_COSTS), has_settings=True),
    Scenario(
        "setting, BIOS, BMC", (BIOS, BMC), with_bmc_restart(BASELINE_COSTS), has_settings=True, settings_go_first=True
    ),
    # An iLO finds no card between its own update and the next POST.
    Scenario("BMC, card", (BMC, CARD), {Ilo: Cost(restarts=1, bmc_restarts=1)}),
]

KILLS_DURING_WRITE = [
    Scenario("BIOS; kill during the write", (BIOS,), BIOS_COSTS, prepare=hold_writes),
    Scenario("BMC; kill during the write", (BMC,), BMC_COSTS, prepare=hold_writes),
]

KILLS_BEFORE_RESPONSE = [
    Scenario("BIOS; kill before the response", (BIOS,), BIOS_COSTS, prepare=withhold_response),
    Scenario("BMC; kill before the response", (BMC,), BMC_COSTS, prepare=withhold_response),
]

OBSTACLES = [
    Scenario("BIOS; lost response", (BIOS,), BIOS_COSTS, prepare=lose_response),
    Scenario("setting; another is pending", (), ONE_RESTART, has_settings=True, prepare=leave_other_value),
    Scenario(
        "BIOS; hung system",
        (BIOS,),
        {vendor: replace(cost, cuts=1) for vendor, cost in BIOS_COSTS.items()},
        prepare=hang,
        driver_info={"shutdown_seconds": SHUTDOWN_LIMIT_SECONDS},
    ),
]

PECULIARITIES = [
    Scenario("card; stale twin", (CARD,), dict.fromkeys((Idrac, Ilo), Cost(1)), machines=2, prepare=update_one_card),
    by_slot(Idrac, "NIC.Slot.1-1-1"),
    by_slot(Idrac, "nic:NIC.Slot.1"),
    by_slot(Ilo, "PCI-E Slot 1"),
    Scenario("card with a sideband", (Kind.SIDEBAND,), {Idrac: Cost(restarts=1)}),
    Scenario("CPLD, BIOS, setting", (Kind.CPLD, BIOS), {Idrac: Cost(restarts=2, ac_cycles=1)}, has_settings=True),
    Scenario("GPU; downgrade", (CARD,), {Gb200: Cost(restarts=1)}, prepare=install_later_cards),
]

"""Defines the situations of the race. Each tuple follows the order of REGIONS."""

from dataclasses import dataclass

REGIONS = ("us", "eu", "tokyo")
CENTRAL_REGION = "us"  # has the routers that serve all pods
TROUBLED_REGION = "eu"
LOSS = "loss"
DRAIN = "drain"

# Shares of a run's length. A fault begins when the warm-up ends.
RAMP_END = 60 / 270
WARM_UP_END = 80 / 270
FAULT_END = 170 / 270

SKEWED = (0.8, 6.8, 0.8)


@dataclass(frozen=True)
class Situation:
    demand: tuple[float, ...]  # in pods that it would fill
    pods: tuple[int, ...] = (4, 4, 4)
    gateways: tuple[int, ...] = (1, 1, 1)
    fault: str = ""  # of the troubled region
    one_server: bool = False  # sends all requests of the troubled region
    ecs: bool = True


SITUATIONS = {
    "even": Situation((2.6, 2.6, 2.6)),
    "skew": Situation(SKEWED),
    "big": Situation(SKEWED, one_server=True),
    "loss": Situation((2.2, 2.2, 2.2), fault=LOSS),
    "drain": Situation((2.2, 2.2, 2.2), fault=DRAIN),
    "overload": Situation((3.2, 3.2, 3.2), fault=DRAIN),
    "unequal": Situation((2.8, 2.8, 2.8), pods=(7, 2, 3)),
    "no-ecs": Situation(SKEWED, ecs=False),
    "two-gateways": Situation(SKEWED, gateways=(1, 2, 1)),
}

"""Controls shim.c, the library that gives a process a wrong clock, a slow disk and slow or failing name resolution.

The variable SHIM names the compiled library.
"""

import os
import struct
from dataclasses import dataclass, replace

# A sync that takes this long does not return before the order is taken back.
HANG_SECONDS = 86_400.0


@dataclass(frozen=True)
class ShimOrders:
    clock_off_seconds: float = 0
    sync_longer_seconds: float = 0
    lookup_longer_seconds: float = 0
    lookups_fail: bool = False


class ShimControl:
    """The orders for one process, in a file that it reads all the time."""

    def __init__(self, path: str) -> None:
        self.path = path
        # What precedes the command of the process.
        self.command_prefix = ["env", f"LD_PRELOAD={os.environ['SHIM']}", f"SHIM_ORDERS={path}"]
        self.reset()

    def change(self, **orders: float) -> None:
        """Changes these fields of `ShimOrders`."""
        self.write(replace(self.orders, **orders))

    def reset(self) -> None:
        self.write(ShimOrders())

    def write(self, orders: ShimOrders) -> None:
        self.orders = orders
        delays_us = int(orders.sync_longer_seconds * 1e6), int(orders.lookup_longer_seconds * 1e6)
        # In place: the process has the file mapped.
        with open(self.path, "r+b" if os.path.exists(self.path) else "wb") as file:
            file.write(struct.pack("=qqqq", int(orders.clock_off_seconds * 1e9), *delays_us, orders.lookups_fail))


def host_name(address: str) -> str:
    """A name that only the library resolves, to this IPv4 address."""
    return address.replace(".", "-") + ".test"

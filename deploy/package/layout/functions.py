"""Names the functions of a program by keys that outlast a rebuild, and reads the list of those that agents use."""

import re
import subprocess
import zlib
from pathlib import Path

ORDER = Path(__file__).with_name("order")

# The parts of a symbol that depend on the versions of compiler and crates, or on the target: the hash of a crate, a
# reference to an earlier position, the hash of an old-style symbol, and the number that LLVM gives a duplicate.
UNSTABLE = re.compile(r"Cs[0-9A-Za-z]{1,11}_|B[0-9A-Za-z]{0,3}_|17h[0-9a-f]{16}E|\.[0-9]+$")


def key(symbol: str) -> str:
    """A checksum, because the symbols of generic functions would fill megabytes."""
    return format(zlib.crc32(UNSTABLE.sub("", symbol).encode()), "08x")


def symbols(program: str) -> list[str]:
    table = subprocess.check_output(["readelf", "--syms", "--wide", program], text=True)
    rows = (line.split() for line in table.splitlines())
    return [row[-1] for row in rows if len(row) >= 8 and row[3] == "FUNC" and row[-2] != "UND"]


def read_order() -> list[str]:
    return [word for line in ORDER.read_text().splitlines() if not line.startswith("#") for word in line.split()]

"""rows.py DATA RESULTS: a service that appends rows to a file in DATA. Each row is unique.

RESULTS is outside of the volume. Its file `confirmed` gets each row after the sync. If a confirmed row is missing at a start,
the service describes that in `lost`. The file `order` says `write`, `pause` or `ruin`, and `state` has the answer.
A start hangs while the file `hang` exists. The service listens on the port in ROWS_PORT, if that is set.
"""

import os
import socket
import sys
import time
from pathlib import Path

DATA, RESULTS = Path(sys.argv[1]), Path(sys.argv[2])
APPEND = os.O_WRONLY | os.O_CREAT | os.O_APPEND

while (RESULTS / "hang").exists():
    time.sleep(0.1)
if "ROWS_PORT" in os.environ:
    listener = socket.create_server(("", int(os.environ["ROWS_PORT"])))
DATA.mkdir(exist_ok=True)
rows, confirmed = os.open(DATA / "rows", APPEND), os.open(RESULTS / "confirmed", APPEND)
directory = os.open(DATA, os.O_RDONLY)
os.fsync(directory)
expected = set((RESULTS / "confirmed").read_bytes().split())
if missing := expected - set((DATA / "rows").read_bytes().split()):
    (RESULTS / "lost").write_text(f"the service has started without {len(missing)} of {len(expected)} confirmed rows")
reported = None
while True:
    order = (RESULTS / "order").read_text().strip()
    if order == "ruin":
        (DATA / "ruined").touch()
        os.fsync(directory)
    elif order == "write":
        row = b"\n%d\n" % time.monotonic_ns()
        os.write(rows, row)
        os.fsync(rows)
        os.write(confirmed, row)
    state = "ruined" if (DATA / "ruined").exists() else "writing" if order == "write" else "paused"
    if reported != (order, state):
        reported = (order, state)
        (RESULTS / "state").write_text(f"{order} {state}")
    time.sleep(0.05)

"""A service that tries to act outside its data. On a host with the file `standby`, every attempt must fail."""

import os
import socket
import sys
import time

data, outside, agent = sys.argv[1:]
disk = os.path.dirname(data)
if os.path.exists(f"{disk}/broken"):
    sys.exit("error: unknown option 'sise'")


def reaches(family, address):
    with socket.socket(family) as connection:
        connection.settimeout(2)
        return connection.connect_ex(address) == 0


if os.path.exists(f"{disk}/standby"):
    host, port = agent.rsplit(":", 1)
    if reaches(socket.AF_INET, (host, int(port))) or reaches(socket.AF_UNIX, f"{outside}/socket"):
        sys.exit("error: it has reached the outside")
    if not os.path.exists(f"{data}/starts"):
        sys.exit("error: it lacks the data")

for directory in data, outside:
    with open(f"{directory}/starts", "a") as starts:
        starts.write("start\n")
        starts.flush()
        os.fsync(starts.fileno())
while True:
    time.sleep(60)

"""writers.py DATA RESULTS KIND...: a service that stores numbered rows in DATA, with each kind of storage.

RESULTS is outside of the volume. KIND.confirmed gets one byte for each confirmed row. At its start, each writer checks that
all those rows are there, and otherwise describes the loss in `lost`. The error that has stopped a writer is in `error`.
"""

import hashlib
import os
import sqlite3
import subprocess
import sys
import threading
import time
import traceback
from pathlib import Path

DATA, RESULTS = Path(sys.argv[1]), Path(sys.argv[2])
PAUSE = 0.03


def run(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


class Rows:
    """A file to which rows are appended and synced."""

    def __init__(self) -> None:
        self.file = os.open(DATA / "rows", os.O_RDWR | os.O_CREAT)
        os.fsync(os.open(DATA, os.O_RDONLY))

    @staticmethod
    def row(number: int) -> bytes:
        return hashlib.shake_128(str(number).encode()).digest(1000)

    def count(self) -> int:
        number = 0
        while os.pread(self.file, 1000, number * 1000) == self.row(number):
            number += 1
        return number

    def append(self, number: int) -> None:
        written = os.pwrite(self.file, self.row(number), number * 1000)
        assert written == 1000
        os.fdatasync(self.file)


class Pair:
    """Two counters, the first of which is at most one ahead. A backup reads large files between them."""

    def __init__(self) -> None:
        for name in "mn":
            (DATA / name).write_bytes(os.urandom(8 << 20))
        self.files = [os.open(DATA / name, os.O_RDWR | os.O_CREAT) for name in "az"]
        os.fsync(os.open(DATA, os.O_RDONLY))

    def count(self) -> int:
        return int(os.pread(self.files[1], 12, 0) or 0)

    def append(self, number: int) -> None:
        for file in self.files:
            os.pwrite(file, b"%012d" % (number + 1), 0)
            os.fdatasync(file)


class Sqlite:
    FILE = "sqlite"
    SETTINGS = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"

    def __init__(self) -> None:
        self.database = sqlite3.connect(DATA / self.FILE, isolation_level=None)
        self.database.executescript(self.SETTINGS + "CREATE TABLE IF NOT EXISTS t (n INTEGER PRIMARY KEY)")

    def count(self) -> int:
        assert self.database.execute("PRAGMA integrity_check").fetchone() == ("ok",)
        return self.database.execute("SELECT count(*) FROM t").fetchone()[0]

    def append(self, number: int) -> None:
        self.database.execute("INSERT INTO t VALUES (?)", [number])


class SqliteWithJournal(Sqlite):
    """SQLite's defaults: it commits by deleting a journal, and doesn't sync the deletion."""

    FILE = "journalled"
    SETTINGS = ""


class Git:
    def __init__(self) -> None:
        self.directory = DATA / "git"
        for lock in self.directory.glob("**/*.lock"):
            lock.unlink()
        if not self.directory.exists():
            run("git", "init", "--quiet", str(self.directory))

    def git(self, *arguments: str) -> str:
        settings = ["core.fsync=all", "maintenance.auto=false", "user.name=lab", "user.email=lab@example.com"]
        return run("git", "-C", str(self.directory), *(word for one in settings for word in ("-c", one)), *arguments)

    def count(self) -> int:
        return int(self.git("rev-list", "--count", "--all"))

    def append(self, number: int) -> None:
        time.sleep(10 * PAUSE)
        self.git("commit", "--quiet", "--allow-empty", f"--message={number}")
        # git doesn't sync the directory in which it renames the branch's file.
        run("sync", str(self.directory / ".git/refs/heads"))


class Mariadb:
    def __init__(self) -> None:
        directory = DATA / "mariadb"
        common = ["--no-defaults", f"--socket={DATA}/socket", "--user=root"]
        small = ["--skip-networking", "--skip-grant-tables", "--innodb-log-file-size=8M"]
        if not directory.exists():
            # MariaDB can't recover from a crash in the run that has created its files, so that run exits in order.
            directory.mkdir()
            bootstrap = ["mariadbd", *common, *small, f"--datadir={directory}", "--bootstrap"]
            subprocess.run(bootstrap, check=True, stdin=subprocess.DEVNULL)
        server = subprocess.Popen(["mariadbd", *common, *small, f"--datadir={directory}"])
        while subprocess.run(["mariadb", *common, "-e", "DO 1"], stderr=subprocess.DEVNULL).returncode != 0:
            assert server.poll() is None
            time.sleep(0.1)
        client = ["mariadb", *common, "--batch", "--unbuffered", "--skip-column-names"]
        self.client = subprocess.Popen(client, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.ask("CREATE DATABASE IF NOT EXISTS lab; CREATE TABLE IF NOT EXISTS lab.t (n INT PRIMARY KEY); SELECT 1")

    def ask(self, statements: str) -> int:
        assert self.client.stdout
        print(statements + ";", file=self.client.stdin, flush=True)
        return int(self.client.stdout.readline())

    def count(self) -> int:
        return self.ask("SELECT count(*) FROM lab.t")

    def append(self, number: int) -> None:
        self.ask(f"INSERT INTO lab.t VALUES ({number}); SELECT 1")


def write(kind: str) -> None:
    kinds = {"rows": Rows, "pair": Pair, "sqlite": Sqlite, "journal": SqliteWithJournal, "git": Git, "mariadb": Mariadb}
    storage = kinds[kind]()
    confirmed = os.open(RESULTS / f"{kind}.confirmed", os.O_WRONLY | os.O_CREAT)
    number, expected = storage.count(), os.fstat(confirmed).st_size
    if number < expected:
        (RESULTS / "lost").write_text(f"{kind} has {number} of {expected} confirmed rows")
    while True:
        storage.append(number)
        os.pwrite(confirmed, b".", number)
        number += 1
        time.sleep(PAUSE)


def exit_after_error(error: threading.ExceptHookArgs) -> None:
    (RESULTS / "error").write_text(repr(error.exc_value))
    traceback.print_exception(error.exc_value)
    os._exit(1)


threading.excepthook = exit_after_error
for name in sys.argv[3:]:
    threading.Thread(target=write, args=[name]).start()
with open(RESULTS / "store.stamps", "a", buffering=1) as stamps:
    while True:
        stamps.write(f"{os.environ['HOLDFAST_GENERATION']} {time.clock_gettime_ns(time.CLOCK_BOOTTIME)}\n")
        time.sleep(0.01)

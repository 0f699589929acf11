# shellcheck shell=sh disable=SC2034
# Definitions for all scripts that build packages.

# The oldest supported C library: that of RHEL 8, Kylin V10 and UOS 20.
GLIBC=2.28

umask 022
export LC_ALL=C
source=$(dirname "$(realpath "$0")")
source=${source%/deploy*}
target_directory=$(realpath -m "${CARGO_TARGET_DIR:-$source/target}")

say() { echo "$0: $*" >&2; }

fail() {
  say "$@"
  exit 1
}

# Sets `work` to a temporary directory, which is removed when the script exits or is interrupted.
make_work_directory() {
  work=$(mktemp -d)
  work=$(realpath "$work")
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT TERM
  # The directories of a package would inherit this bit.
  chmod g-s "$work"
}

# page_size ARCHITECTURE: the largest page size of its kernels. Kylin and RHEL 8 use 64 KiB on ARM.
page_size() {
  case $1 in
    aarch64) echo 65536 ;;
    *) echo 4096 ;;
  esac
}

# architecture_of PROGRAM: prints x86_64, aarch64 or other, by the field e_machine of the ELF header.
architecture_of() {
  case $(od -An -tx1 -j18 -N2 "$1") in
    ' 3e 00') echo x86_64 ;;
    ' b7 00') echo aarch64 ;;
    *) echo other ;;
  esac
}

# glibc_needed_by PROGRAM...: prints a version such as 2.28, or nothing for static programs.
glibc_needed_by() {
  readelf --version-info --wide "$@" | sed -n 's/.*Name: GLIBC_\(2\.[0-9.]*\).*/\1/p' | sort -V | tail -n 1
}

# programs_for ARCHITECTURE: the directory into which deploy/package/compile builds.
programs_for() { echo "$target_directory/$1-unknown-linux-gnu/dist"; }

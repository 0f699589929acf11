# Runs steps one after the other or side by side, and sums up their results.

summary=()
failed=()
declare -A jobs=()

require_root() {
  [ "$(id -u)" != 0 ] || return 0
  echo "$0 needs root, for network namespaces and packages. Other users run: cargo test --workspace" >&2
  exit 1
}

# begin NAME: sets up the environment of the tests, and an empty directory `$LOGS`.
begin() {
  # A test that can't run fails.
  export CI=true CARGO_TERM_COLOR=never
  LOGS=target/ci-logs/$1
  rm -rf "$LOGS"
  mkdir -p "$LOGS"
  # .cargo/config.toml includes this file, so it also applies to the builds that tests start.
  install -m 644 .ci/profile.toml target/ci-profile.toml
  [ "$(id -u)" = 0 ] || return 0
  # The name is short, because sockets are made below it.
  LAB_TMPFS=$(mktemp -d /tmp/hf.XXX)
  export LAB_TMPFS
  mount -t tmpfs -o mode=1777 tmpfs "$LAB_TMPFS"
  trap release_tmpfs EXIT
}

release_tmpfs() {
  if [ -n "$(ls -A "$LAB_TMPFS")" ]; then
    echo "Labs have left their files in memory. To remove them: umount --lazy $LAB_TMPFS"
  else
    umount --lazy "$LAB_TMPFS"
    rmdir "$LAB_TMPFS"
  fi
}

# Runs a step and notes its time. The other steps still run after a failure, so that one run shows all failures.
step() {
  local name=$1 began=$SECONDS
  shift
  echo "== $name"
  "$@" || failed+=("$name")
  summary+=("$(printf '%5d s  %s' $((SECONDS - began)) "$name")")
}

# Prints the beginning of what each failed test has said, which is far from the end of the output.
causes_of_failures() {
  find "$LOGS" -name '*.log' -exec awk '
    /^---- .* ----$/ { left = 4 }
    /^failures:$/ { left = 0 }
    left > 0 && NF { left--; print substr($0, 1, 2000) }' {} +
}

finish() {
  printf '%s\n' '== summary' "${summary[@]}" "$(printf '%5d s  in all' "$SECONDS")"
  [ "${#failed[@]}" -gt 0 ] || exit 0
  printf 'FAILED: %s\n' "${failed[@]}"
  causes_of_failures
  exit 1
}

finish_if_failed() {
  [ "${#failed[@]}" = 0 ] || finish
}

# Runs a command, and keeps a copy of its output.
logged() {
  local name=$1
  shift
  "$@" 2>&1 | tee "$LOGS/$name.log"
}

# Starts a command whose output and result `wait_for` gives later.
start() {
  local name=$1
  shift
  # A program that is itself started in the background ignores Ctrl-C. One in a subshell with the default action doesn't.
  (trap - INT && "$@") >"$LOGS/$name.log" 2>&1 &
  jobs[$name]=$!
}

wait_for() {
  local name status=0
  for name in "$@"; do
    wait "${jobs[$name]}" || status=1
    cat "$LOGS/$name.log"
  done
  return "$status"
}

# Prints the arguments of cargo for all test programs but the named ones.
programs_except() {
  cargo metadata --no-deps --format-version 1 | python3 -c '
import json, sys
targets = [target for package in json.load(sys.stdin)["packages"] for target in package["targets"]]
names = {target["name"] for target in targets if "test" in target["kind"]}
print("--lib", *(f"--test {name}" for name in sorted(names - set(sys.argv[1:]))))' "$@"
}

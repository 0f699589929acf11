# Reads the arguments of a script that has named parts. The script defines the function `usage`, and `PARTS`, which has a
# line with the name and the description of each part.

part_names() {
  cut -d' ' -f1 <<<"$PARTS"
}

# is_among WORD CANDIDATE...
is_among() {
  local candidate
  for candidate in "${@:2}"; do
    [ "$candidate" != "$1" ] || return 0
  done
  return 1
}

# Sets `parts` to the parts that the arguments name, or to all parts. Exits after an option, or if a part is unknown.
choose_parts() {
  local argument
  mapfile -t parts < <(part_names)
  for argument in "$@"; do
    if [ "$argument" = --help ]; then
      usage
      exit
    elif [ "$argument" = --list ]; then
      part_names
      exit
    elif ! is_among "$argument" "${parts[@]}"; then
      echo "There is no part \"$argument\"." >&2
      usage >&2
      exit 64
    fi
  done
  [ $# = 0 ] || parts=("$@")
}

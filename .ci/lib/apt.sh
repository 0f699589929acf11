# Installs Debian's packages.

is_there() {
  case $1 in
    *::*) perl "-M$1" -e1 2>/dev/null ;;
    /*) compgen -G "$1" >/dev/null ;;
    *) PATH=$PATH:/usr/sbin command -v "$1" >/dev/null ;;
  esac
}

# Installs, of pairs of a program, a path, or a Perl module, and the package that has it, what is missing. Starts no service,
# and fails rather than remove what is in the way, such as another mail server.
install_missing() (
  missing=()
  for pair in "$@"; do
    is_there "${pair%=*}" || missing+=("${pair#*=}")
  done
  [ "${#missing[@]}" -gt 0 ] || exit 0
  if [ ! -e /usr/sbin/policy-rc.d ]; then
    trap 'rm -f /usr/sbin/policy-rc.d' EXIT
    printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
    chmod +x /usr/sbin/policy-rc.d
  fi
  apt-get update -qq
  echo 'postfix postfix/main_mailer_type select No configuration' | debconf-set-selections
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends --no-remove "${missing[@]}"
)

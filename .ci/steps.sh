# shellcheck shell=bash
# Sourced by the scripts of this folder: the build folder, timed steps, and the programs that checks need.
# The build is kept in $CARGO_TARGET_DIR, or in ~/.cache/klamm-target where that folder exists, or in ./target.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cache=${HOME:-/nonexistent}/.cache
if [[ -z ${CARGO_TARGET_DIR:-} && -d $cache/klamm-target ]]; then
  CARGO_TARGET_DIR=$cache/klamm-target
fi
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$PWD/proof/systems
tools=$CARGO_TARGET_DIR/tools
PATH=$PATH:/usr/sbin:$tools/minio/bin
# A server compiles each commit once, so it gains nothing from incremental builds.
[[ -z ${CI:-} ]] || export CARGO_INCREMENTAL=0

# step COMMAND..: runs it, and prints its seconds.
step() {
  local began=$SECONDS status=0
  printf '\n== %s\n' "$*"
  "$@" || status=$?
  printf '== %d s%s: %s\n' $((SECONDS - began)) "$( ((status == 0)) || echo ", FAILED with $status")" "$*"
  return $status
}

# beside FUNCTION: runs it in the background. `join_all` prints its output in one piece, and fails if it did.
declare -A beside=()
beside() {
  local log
  log=$(mktemp)
  # Job control gives it a process group, so that all it has started ends with this script.
  set -m
  "$1" >"$log" 2>&1 </dev/null &
  set +m
  beside[$!]=$log
  trap 'for job in "${!beside[@]}"; do kill -- "-$job" 2>/dev/null || true; cat "${beside[$job]}"; rm "${beside[$job]}"; done' EXIT
}

join_all() {
  local job status=0
  for job in "${!beside[@]}"; do
    wait "$job" || status=$?
    cat "${beside[$job]}"
    rm "${beside[$job]}"
    unset "beside[$job]"
  done
  return $status
}

# debian PACKAGE..: installs those that are missing. Fails with their names unless root can do that.
debian() {
  local package missing=()
  for package; do
    dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q ' installed$' || missing+=("$package")
  done
  ((${#missing[@]})) || return 0
  if ((EUID == 0)); then
    (
      # This file keeps the packages' own services from starting.
      deny=/usr/sbin/policy-rc.d
      [[ -e $deny ]] || { trap 'rm $deny' EXIT && printf '#!/bin/sh\nexit 101\n' >$deny && chmod +x $deny; }
      export DEBIAN_FRONTEND=noninteractive
      apt-get update && apt-get install -y --no-install-recommends "${missing[@]}"
    ) >/dev/null 2>&1 && return 0
  fi
  echo "these packages are missing and cannot be installed: ${missing[*]}" >&2
  return 1
}

install_minio() {
  command -v minio >/dev/null ||
    timeout 300 micromamba create -y -p "$tools/minio" -c conda-forge minio-server >/dev/null 2>&1 ||
    { echo 'minio cannot be installed' >&2 && return 1; }
}

# python_with NAME REQUIREMENTS: puts an environment with these packages first on the PATH.
python_with() {
  if ! cmp -s "$2" "$tools/$1/requirements.txt"; then
    python3 -m venv --clear "$tools/$1"
    "$tools/$1/bin/pip" install --quiet --disable-pip-version-check -r "$2"
    cp "$2" "$tools/$1/requirements.txt"
  fi
  PATH=$tools/$1/bin:$PATH
}

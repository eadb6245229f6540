# shellcheck shell=bash
# Sourced by .ci/run and the contributors' scripts: the build directory, timed steps, and the programs that checks need.
# The build is kept in $CARGO_TARGET_DIR, or in ./target.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
tools=$CARGO_TARGET_DIR/tools
export CARGO_TARGET_DIR PYTHONPYCACHEPREFIX=$tools/pycache PYTHONPATH=$PWD/proof/systems
# With that prefix, Python ignores the bytecode that it came with. Each process would compile the standard library again.
unset PYTHONDONTWRITEBYTECODE
PATH=$PATH:/usr/sbin:$tools/minio/bin:$tools/go/bin:$tools/npm/bin
# A debug build of the binary checks its invariants, whichever test or instrument starts it.
export KLAMM_CHECK_INVARIANTS=1
# The servers of the tests listen on loopback, which a proxy of this machine cannot reach.
no_proxy=${no_proxy:-${NO_PROXY:-}}
[[ $no_proxy == '*' ]] || no_proxy=${no_proxy:+$no_proxy,}localhost,127.0.0.1,127.0.0.0/8
export no_proxy NO_PROXY=$no_proxy

# step COMMAND..: runs it in a subshell, and prints its seconds. A function must return its own failures, because
# `set -e` has no effect inside a step.
step() (
  local began=$SECONDS status=0 verdict='' stat=()
  printf '\n== %s\n' "$*"
  "$@" || status=$?
  ((status == 0)) || verdict=", FAILED with $status"
  printf '== %d s%s: %s\n' $((SECONDS - began)) "$verdict" "$*"
  if [[ -n $step_list ]]; then
    # The 16th and 17th fields have the hundredths of seconds that ended children have computed.
    read -ra stat <"/proc/$BASHPID/stat"
    printf '%5d %7d %5d  %s%s\n' "$began" $((SECONDS - began)) $(((stat[15] + stat[16]) / 100)) \
      "${*//"$CARGO_TARGET_DIR"\//}" "$verdict" >>"$step_list"
  fi
  return $status
)

# Makes the script end with a table of its steps, also after a failure.
step_list=
list_steps_at_exit() {
  step_list=$(mktemp)
  trap finish EXIT
  # After a signal, `finish` would see the status of the last command, and could report a pass.
  trap 'exit 130' INT
  trap 'exit 143' TERM HUP
}

finish() {
  local status=$? job
  for job in "${!beside[@]}"; do
    kill -- "-$job" 2>/dev/null || true
    cat "${beside[$job]}"
    rm "${beside[$job]}"
  done
  [[ -n $step_list ]] || return 0
  printf '\nstart seconds   CPU  step\n'
  sort -sn "$step_list"
  rm "$step_list"
  printf '%s' "$failed_jobs"
  if ((status == 0)); then echo "passed in $SECONDS s"; else echo "FAILED after $SECONDS s"; fi
}

# some_tests COMMAND..: fails unless a Rust test has passed, because a filter that matches no test is green.
some_tests() {
  local output status=0
  output=$(mktemp)
  "$@" | tee "$output" || status=$?
  if ((status == 0)) && ! grep -q '^test result: ok\. [1-9]' "$output"; then
    echo 'no test has run' >&2
    status=1
  fi
  rm "$output"
  return $status
}

# may_mount COMMAND..: runs it with the right to mount. A user other than root gets that in a namespace.
may_mount() { if ((EUID == 0)); then "$@"; else unshare --map-root-user --mount "$@"; fi; }

# yield_processors JOB: for a job that computes and never waits. It gets the processor time that the others leave.
# The job may have ended already, and joining it says how.
yield_processors() { renice -n 10 -g "$1" >/dev/null 2>&1 || true; }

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
  trap finish EXIT
}

# The last lines of each job that failed. They are printed again at the end, which is where people read a log.
failed_jobs=
join_all() { join_jobs "${!beside[@]}"; }

# join_jobs JOB..: the same for some of the jobs. A job is named by what `$!` is after `beside`.
join_jobs() {
  local job status=0
  for job; do
    wait "$job" || {
      status=$?
      failed_jobs+=$'\n'$(tail -n 15 "${beside[$job]}")$'\n'
    }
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
    [[ $(dpkg-query -W -f '${Status}' "$package" 2>/dev/null) == *' installed' ]] || missing+=("$package")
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

# debian_for PROGRAM:PACKAGE..: installs the package of each program that is not on the PATH.
debian_for() {
  local pair packages=()
  for pair; do
    command -v "${pair%:*}" >/dev/null || packages+=("${pair#*:}")
  done
  debian "${packages[@]}"
}

# conda_for PROGRAM:PACKAGE..: the same from conda-forge, into a folder that is named after the program.
conda_for() {
  local pair
  for pair; do
    command -v "${pair%:*}" >/dev/null ||
      timeout 600 micromamba create -q -y -p "$tools/${pair%:*}" -c conda-forge "${pair#*:}" >/dev/null ||
      { echo "${pair%:*} is missing, and micromamba cannot install ${pair#*:}" >&2 && return 1; }
  done
}

# python_with NAME REQUIREMENTS: puts an environment with these packages first on the PATH.
python_with() {
  if ! cmp -s "$2" "$tools/$1/requirements.txt"; then
    python3 -m venv --clear "$tools/$1" || return
    # Python compiles the few modules that are imported, at their first use.
    "$tools/$1/bin/pip" install --quiet --disable-pip-version-check --no-compile -r "$2" || return
    cp "$2" "$tools/$1/requirements.txt"
  fi
  PATH=$tools/$1/bin:$PATH
}

# The one environment of the tests in proof/systems.
system_python() { python_with systems proof/systems/requirements.txt; }

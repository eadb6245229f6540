# shellcheck shell=bash
# Sourced by .ci/long: chooses parts, runs them, and stores their verdicts. A part is a function.
# The table is $KLAMM_VERDICTS, or proof/verdicts.md.
verdicts=${KLAMM_VERDICTS:-proof/verdicts.md}

# Prints what is tested, as `0.3.0 (fd11d00f)`. The table itself does not count as a change.
tested_version() {
  local number commit length lengths=''
  number=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
  commit=$(git rev-parse --short=8 HEAD)
  [[ -z $(git status --porcelain -- . ':!proof/verdicts.md') ]] || commit+=', changed'

  # A shortened run must not look like a whole one.
  for length in CHURN_SECONDS FIRE_SECONDS FUZZ_SECONDS LONG_LIFE_MINUTES SEEDS_PERCENT; do
    [[ -z ${!length:-} ]] || lengths+=", $length=${!length}"
  done

  # Some parts check the binary and others the sources, so both are named.
  echo "$number ($commit)${KLAMM_BINARY:+ with $("$KLAMM_BINARY" --version)}$lengths"
}

# run_part PART: stores its verdict at once, so that a run that is interrupted keeps those that it has.
run_part() {
  local began=$SECONDS verdict=passed
  printf '\n==== %s\n' "$1"

  # A part that hangs until the run is killed must not keep its last pass, nor be the first of every later run.
  .ci/verdicts "$verdicts" store "$1" unfinished "$version" ''

  # Bash ignores `set -e` in all that runs before `||`, so the part is a job of its own. Job control gives it a
  # process group, so that all it has started ends with this script.
  set -m
  "$1" </dev/null &
  running=$!
  set +m
  wait "$running" || verdict=FAILED failures=$((failures + 1))
  running=

  .ci/verdicts "$verdicts" store "$1" $verdict "$version" $((SECONDS - began))
  printf '%-18s %-7s %7d\n' "$1" $verdict $((SECONDS - began)) >>"$this_run/verdicts"
}

# run_oldest MINUTES: runs the parts that have waited longest, until the next one would not end in time.
# The first one always runs, and none is passed over, so a long part has its turn too. A part whose time is not known
# starts only in the first half of the run.
run_oldest() {
  local deadline=$((SECONDS + $1 * 60)) queue entries entry part seconds
  queue=$(.ci/verdicts "$verdicts" queue)
  mapfile -t entries <<<"$queue"
  for entry in "${entries[@]}"; do
    read -r part seconds <<<"$entry"
    [[ $entry == "${entries[0]}" ]] || ((SECONDS + ${seconds:-$1 * 30} < deadline)) || break
    run_part "$part"
  done
}

# Commits the table, and nothing else that has changed.
commit_verdicts() {
  git add -- "$verdicts"
  git diff --cached --quiet -- "$verdicts" ||
    git commit --quiet --message 'proof: record the verdicts of long checks' -- "$verdicts"
}

refuse() { echo "$1" >&2 && exit 2; }

# run_parts ARGUMENT..: acts on the command line of .ci/long, for the functions that the array `parts` names.
run_parts() {
  local minutes='' commits=false chosen=() part
  while (($#)); do
    case $1 in
      --list) printf '%s\n' "${parts[@]:?}" && return ;;
      --commit) commits=true ;;
      --oldest)
        [[ ${2:-} =~ ^[0-9]+$ ]] || refuse '--oldest needs a number of minutes'
        minutes=$((10#$2))
        shift
        ;;
      *)
        printf '%s\n' "${parts[@]}" | grep -qxFe "$1" || refuse "there is no part $1; the parts are: ${parts[*]}"
        chosen+=("$1")
        ;;
    esac
    shift
  done
  [[ -z $minutes || ${#chosen[@]} == 0 ]] || refuse '--oldest chooses the parts itself'
  [[ $commits == false || -z ${KLAMM_VERDICTS:-} ]] || refuse '--commit is for proof/verdicts.md, and not for KLAMM_VERDICTS'

  this_run=$(mktemp -d)
  running=
  trap '[[ -z $running ]] || kill -- "-$running"; rm -r "$this_run"' EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM HUP
  version=$(tested_version)
  failures=0
  .ci/verdicts "$verdicts" keep "${parts[@]}"

  if [[ -n $minutes ]]; then
    run_oldest "$minutes"
  else
    for part in "${chosen[@]:-${parts[@]}}"; do
      run_part "$part"
    done
  fi

  ! $commits || commit_verdicts
  printf '\n%-18s %-7s %7s\n' part verdict seconds
  cat "$this_run/verdicts"
  echo "$failures failed at $version; $verdicts has the latest verdict of every part"
  ((failures == 0))
}

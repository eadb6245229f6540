# shellcheck shell=bash
# Sourced by .ci/long: chooses parts, runs them, and stores their verdicts. A part is a function.
# The table is $KLAMM_VERDICTS, or proof/verdicts.md.
verdicts=${KLAMM_VERDICTS:-proof/verdicts.md}

# Prints what is tested, as `0.3.0 (fd11d00f)`. The table itself does not count as a change.
tested_version() {
  local number commit
  if [[ -n ${KLAMM_BINARY:-} ]]; then
    "$KLAMM_BINARY" --version | sed 's/^klamm //'
    return
  fi
  number=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
  commit=$(git rev-parse --short=8 HEAD)
  [[ -z $(git status --porcelain -- . ':!proof/verdicts.md') ]] || commit+=', changed'
  echo "$number ($commit)"
}

# run_part PART: stores its verdict at once, so that a run that is interrupted keeps those that it has.
run_part() {
  local began=$SECONDS verdict=passed status
  printf '\n==== %s\n' "$1"

  # Bash ignores `set -e` in all that runs before `||`, so a part would go on after a failed step and could pass.
  set +e
  (
    set -e
    "$1"
  )
  status=$?
  set -e
  ((status == 0)) || verdict=FAILED failures=$((failures + 1))

  .ci/verdicts "$verdicts" store "$1" $verdict "$version" $((SECONDS - began))
  printf '%-18s %-7s %7d\n' "$1" $verdict $((SECONDS - began)) >>"$this_run/verdicts"
}

# run_oldest MINUTES: runs the parts that have waited longest, until the next one would not end in time.
# The first one always runs, and none is passed over, so a long part has its turn too.
run_oldest() {
  local deadline=$((SECONDS + $1 * 60)) queue entries entry part seconds
  queue=$(.ci/verdicts "$verdicts" queue)
  mapfile -t entries <<<"$queue"
  for entry in "${entries[@]}"; do
    read -r part seconds <<<"$entry"
    [[ $entry == "${entries[0]}" ]] || ((SECONDS + seconds < deadline)) || break

    # A part that hangs until the run is killed must not be the first of every later run.
    .ci/verdicts "$verdicts" store "$part" unfinished "$version" "$seconds"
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

  this_run=$(mktemp -d)
  trap 'rm -r "$this_run"' EXIT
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

# shellcheck shell=bash
# Sourced by scripts/long-checks: chooses parts, runs them, and stores their verdicts.
# A part is a function PRODUCT/NAME. The table is $KLAMM_VERDICTS, or verdicts.md in the build folder.
verdicts=${KLAMM_VERDICTS:-${CARGO_TARGET_DIR:?}/verdicts.md}

# The variables that shorten a part, or give it files that may come from another commit.
overrides=(CHURN_SECONDS FIRE_SECONDS FUZZ_SECONDS LONG_LIFE_MINUTES SEEDS_PERCENT KLAMM_ARTIFACTS KLAMM_STREAMS_EXAMPLES)

# source_commit COMMIT: prints its abbreviated id.
source_commit() { git rev-parse --verify --short=8 "$1^{commit}"; }

is_clean() { [[ -z $(git status --porcelain --untracked-files=normal) ]]; }

# Prints the version of the sources, as `0.3.0 (fd11d00f)`.
tested_sources() {
  local commit
  commit=$(source_commit HEAD)
  is_clean || commit+=', changed'
  echo "$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) ($commit)"
}

tested_version() {
  local variable overridden=''
  # Such a run must not look like a complete one, which a resumed release would accept.
  for variable in "${overrides[@]}"; do
    [[ -z ${!variable:-} ]] || overridden+=", $variable=${!variable}"
  done

  # Some parts check the binary and others the sources, so both are reported.
  echo "$(tested_sources)${KLAMM_BINARY:+ with $("$KLAMM_BINARY" --version)}$overridden"
}

# store_verdict PART VERDICT SECONDS
store_verdict() {
  scripts/verdict-table "$verdicts" store "$1" "$2" "$version" "$3"
  printf '%-34s %-15s %7d\n' "$@" >>"$this_run/verdicts"
}

# run_part PART: stores its verdict at once, so that a run that is interrupted keeps those that it has.
run_part() {
  local began=$SECONDS verdict=passed
  printf '\n==== %s\n' "$1"

  # A part that hangs until the run is killed must not keep its last pass, nor be the first of every later run.
  scripts/verdict-table "$verdicts" store "$1" unfinished "$version" ''

  # Bash ignores `set -e` in all that runs before `||`, so the part is a job of its own. Job control gives it a
  # process group, so that all it has started ends with this script.
  set -m
  "$1" </dev/null &
  set +m
  wait $! || verdict=FAILED failures=$((failures + 1))

  if [[ $verdict == passed && -n $(scripts/verdict-table "$verdicts" failed "$sources" "$1") ]]; then
    verdict='passed on rerun'
  fi
  store_verdict "$1" "$verdict" $((SECONDS - began))
}

# Reads the shell's job table, because a signal can arrive before a new job's id is stored in a variable.
stop_part() {
  local job
  for job in $(jobs -p); do
    kill -- "-$job" 2>/dev/null || true
  done
}

# Exits unless everything that the parts will check comes from one commit.
require_one_commit() {
  local variable reported pattern='\(([0-9a-f]{7,40})\)'
  is_clean || refuse 'the work tree has uncommitted changes; a release verdict is for one commit'
  for variable in "${overrides[@]}"; do
    [[ -z ${!variable:-} ]] || refuse "unset $variable; a release is checked at full length, with its own builds"
  done

  [[ -n ${KLAMM_BINARY:-} ]] || return 0
  reported=$("$KLAMM_BINARY" --version) || refuse "cannot run $KLAMM_BINARY"
  [[ $reported =~ $pattern && $(source_commit "${BASH_REMATCH[1]}" 2>/dev/null) == "$(source_commit HEAD)" ]] ||
    refuse "$KLAMM_BINARY is $reported; build it from $(source_commit HEAD)"
}

# run_release RESUMES PART..: passes only if all parts pass, and none has ever failed on this commit.
# If RESUMES is true, a part's earlier pass on the same version counts.
run_release() {
  local resumes=$1 began=$SECONDS verdict=passed part failed
  shift
  scripts/verdict-table "$verdicts" store release unfinished "$version" ''
  for part; do
    if $resumes && [[ -n $(scripts/verdict-table "$verdicts" passed "$version" "$part") ]]; then
      continue
    fi
    run_part "$part"
    [[ $(tested_version) == "$version" ]] || refuse "the sources or the binary changed during $part; there is no verdict"
  done

  failed=$(scripts/verdict-table "$verdicts" failed "$sources" "$@")
  if [[ -n $failed ]]; then
    printf '\nthese parts failed on %s, in this run or an earlier one:\n%s\n' "$sources" "$failed"
    verdict=FAILED
    failures=$(wc -l <<<"$failed")
  fi
  store_verdict release $verdict $((SECONDS - began))
}

# run_oldest MINUTES: runs the parts that have waited longest, until the next one would not end in time.
# The first one always runs, and none is passed over, so a long part has its turn too. A part whose time is not known
# starts only in the first half of the run.
run_oldest() {
  local deadline=$((SECONDS + $1 * 60)) queue entries entry part seconds
  queue=$(scripts/verdict-table "$verdicts" queue)
  mapfile -t entries <<<"$queue"
  for entry in "${entries[@]}"; do
    read -r part seconds <<<"$entry"
    [[ $entry == "${entries[0]}" ]] || ((SECONDS + ${seconds:-$1 * 30} < deadline)) || break
    run_part "$part"
  done
}

refuse() { echo "$1" >&2 && exit 2; }

# run_parts ARGUMENT..: acts on the command line of scripts/long-checks.
# The array `first_parts` has the parts with which a release begins.
run_parts() {
  local minutes='' lists=false is_release=false resumes=false parts chosen=() matches part
  mapfile -t parts < <(compgen -A function | grep / | LC_ALL=C sort)
  while (($#)); do
    case $1 in
      release) is_release=true ;;
      --resume) resumes=true ;;
      --list) lists=true ;;
      --oldest)
        [[ ${2:-} =~ ^[0-9]+$ ]] || refuse '--oldest needs a number of minutes'
        minutes=$((10#$2))
        shift
        ;;
      *)
        matches=()
        for part in "${parts[@]}"; do
          [[ $part != "$1" && $part != "$1"/* ]] || matches+=("$part")
        done
        ((${#matches[@]})) || refuse "there is no part or product $1; scripts/long-checks --list prints the parts"
        chosen+=("${matches[@]}")
        ;;
    esac
    shift
  done
  if $is_release; then
    ((${#chosen[@]} == 0)) || refuse 'release chooses the parts itself'
    chosen=("${first_parts[@]:?}")
    for part in "${parts[@]}"; do
      [[ " ${first_parts[*]} " == *" $part "* ]] || chosen+=("$part")
    done
  elif $resumes; then
    refuse '--resume applies only to release'
  fi
  [[ -z $minutes || ${#chosen[@]} == 0 ]] || refuse '--oldest chooses the parts itself'

  ((${#chosen[@]})) || chosen=("${parts[@]}")
  if $lists; then
    printf '%s\n' "${chosen[@]}"
    return
  fi
  ! $is_release || require_one_commit

  this_run=$(mktemp -d)
  trap 'stop_part; rm -r "$this_run"' EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM HUP
  sources=$(tested_sources)
  version=$(tested_version)
  failures=0
  mkdir -p "$(dirname "$verdicts")"
  scripts/verdict-table "$verdicts" keep release "${parts[@]}"

  if $is_release; then
    run_release $resumes "${chosen[@]}"
  elif [[ -n $minutes ]]; then
    run_oldest "$minutes"
  else
    for part in "${chosen[@]}"; do
      run_part "$part"
    done
  fi

  printf '\n%-34s %-15s %7s\n' part verdict seconds
  cat "$this_run/verdicts"
  echo "$failures failed at $version; $verdicts has the latest verdict of every part"
  ((failures == 0))
}

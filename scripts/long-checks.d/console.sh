# shellcheck shell=bash
# The web console.
# shellcheck source=scripts/lib/builds.sh
source scripts/lib/builds.sh

# The console's login at a real OpenID provider, its pages of copies and moves, all pages with every guard on, and a
# large cluster.
console/security-and-scale() {
  debian chromium
  conda_for npm:nodejs
  build_debug --example word_count
  build_optimised
  system_python
  export KLAMM=$optimised KLAMM_STREAMS_EXAMPLES=$debug/examples
  step python3 -m console.login
  step python3 -m console.providers opaque
  step python3 -m console.guards
  step python3 -m console.run --only copies
  step python3 -m console.run --guarded
  step python3 -m console.scale
}

#!/bin/sh
# Runs a broker on a free port, and removes its folder when it ends. It ends on SIGTERM to the process group, or
# when standard input is closed, so a test that is killed leaves nothing behind either.
# usage: broker.sh FOLDER [FLAG OF klamm cluster test]..
here=${0%/*} folder=$1
shift
trap : TERM
TMPDIR=$folder "$here/bin/klamm" cluster test --stop-with-stdin "$@" >&2
trap '' TERM
rm -rf "$folder"

#!/usr/bin/env bash
# Installs the programs that the tests of this folder need, and runs them on the artifacts of deploy/release.py.
# The tests get namespaces of their own, without a way out, so no port, mount or process outlives them. Needs root.
# usage: proof/systems/deploy/run.sh ARTIFACTS [ARGUMENT OF pytest]..
#   KLAMM_EARLIER  the binary of an earlier release, for test_upgrade.py
#   KAFKA_JARS     a folder with the jars of Kafka's broker, for one test of test_image.py
KLAMM_ARTIFACTS=$(realpath "${1:?name the folder of the artifacts}")
shift
# shellcheck source=scripts/lib/steps.sh
source "$(dirname "$0")/../../../scripts/lib/steps.sh"

debian podman runc iproute2 mmdebstrap rpm systemd qemu-user binutils docker-registry
system_python
[[ -x $tools/kubernetes/bin/helm ]] ||
  micromamba create -q -y -p "$tools/kubernetes" -c conda-forge 'kubernetes-server>=1.34' kubernetes-client \
    kubernetes-helm etcd actionlint
npm install --silent --prefer-offline --prefix "$tools/node" kafkajs@2 typescript@7 @types/node@26
proof/systems/deploy/modules/install.sh
[[ -x $tools/debian/usr/bin/sudo ]] || {
  rm -rf "$tools/debian" "$tools/debian.new"
  mmdebstrap --quiet --variant=essential --include=systemd,passwd,rpm,apt,sudo bookworm "$tools/debian.new" \
    /etc/apt/sources.list.d/debian.sources
  mv "$tools/debian.new" "$tools/debian"
}

export KLAMM_ARTIFACTS KLAMM_TOOLS=$tools PATH=$tools/kubernetes/bin:$PATH
unset KLAMM_BOOTSTRAP KUBECONFIG {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
cd proof/systems/deploy
# The shell stays as the first process, because it reaps the monitors of containers.
unshare --net --mount --pid --fork --kill-child --mount-proc bash -c '
  set -e
  ip link set lo up
  mount -t tmpfs run /run
  mount -t tmpfs shm /dev/shm
  KLAMM_ISOLATED=1 python3 -m pytest -p no:cacheprovider "$@"
  exit' bash "$@"

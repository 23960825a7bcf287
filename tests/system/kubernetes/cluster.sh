#!/usr/bin/env bash
# A real single-node Kubernetes in namespaces of its own, with no route out. Run as root; see README.md.
#
#   CLUSTER=DIR cluster.sh fetch | up | run COMMAND... | load IMAGE.tar | down
set -euo pipefail

here=$(dirname "$(realpath "$0")")
CLUSTER=$(realpath -m "${CLUSTER:?set it to a folder that every user may enter}")
state=$CLUSTER/state
# Root of the cluster is this unprivileged user of the host. The range is wide enough for OpenShift's uids.
first_uid=100000 uids=2000000000

fetch() {
  mkdir -p "$CLUSTER/debs" && cd "$CLUSTER/debs"
  MAMBA_ROOT_PREFIX=$CLUSTER/mamba micromamba create -qy -p "$CLUSTER/conda" --override-channels -c conda-forge \
    etcd kubernetes-{server,node,client}=1.34 kubernetes-helm coredns
  apt-get download containerd crun libyajl2 containernetworking-plugins busybox-static
  for package in *.deb; do dpkg -x "$package" "$CLUSTER/debian"; done
}

# The host's id of the cluster's first process; fails if the cluster is down.
first_process() {
  local pid
  pid=$(cat "$state/pid" 2>/dev/null) && grep -qsF "$state/node.sh" "/proc/$pid/cmdline" && echo "$pid"
}

environment=(env -i "CLUSTER=$CLUSTER" "HOME=$state" "KUBECONFIG=$state/kubeconfig" CONTAINERD_NAMESPACE=k8s.io
  "PATH=$CLUSTER/conda/bin:$CLUSTER/debian/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin")

run() {
  local pid
  pid=$(first_process) || { echo "the cluster is down" >&2; exit 1; }
  nsenter --target "$pid" --user --mount --net --pid --uts --ipc --wdns="$PWD" "${environment[@]}" "$@"
}

load() { run ctr images import - <"$1"; }

await() {
  local end=$((SECONDS + 300))
  until ("$@") &>/dev/null; do
    ((SECONDS < end)) || { echo "timed out: $*; see $state/log" >&2; exit 1; }
    sleep 1
  done
}

# Runs in a private mount namespace. What is read-only before the user namespace begins cannot be made writable in it.
confine() {
  findmnt -Rrno TARGET /sys/fs/cgroup | while read -r point; do mount -o remount,bind,ro "$point"; done
  exec unshare --user --keep-caps --mount --net --pid --uts --ipc --fork --kill-child "${environment[@]}" bash -c \
    'until [ -e "$HOME/pid" ]; do sleep 0.1; done; exec setpriv --reuid 0 --regid 0 --clear-groups bash "$0"' "$state/node.sh"
}

up() {
  if first_process >/dev/null; then echo "the cluster is up already" >&2; exit 1; fi
  rm -rf "$state" && mkdir -p "$state/log" && cd "$state"
  cp "$here/node.sh" .
  python3 "$here/image.py" pause.tar pause:1 --busybox "$CLUSTER/debian/bin/busybox" --entrypoint "sleep 2147483647"
  chown -R $first_uid:$first_uid .
  CLUSTER=$CLUSTER setsid unshare --mount --propagation private bash "$here/cluster.sh" confine </dev/null &>log/node &
  local outer=$! pid
  await pgrep -P $outer -f node.sh
  pid=$(pgrep -P $outer -f node.sh)
  for map in uid_map gid_map; do echo "0 $first_uid $uids" >"/proc/$pid/$map"; done
  echo "$pid" >pid
  await test -e started
  await run kubectl wait node/node --for=condition=Ready
  await run kubectl get serviceaccount default
  echo "up after $SECONDS s"
}

# The end of the first process ends all others, and with them all mounts and links.
down() {
  local pid
  if pid=$(first_process); then
    kill -KILL "$pid"
    await test ! -e "/proc/$pid"
  fi
  rm -rf "$state"
}

case ${1:-} in
  fetch | up | run | load | down | confine) "$@" ;;
  *) sed -n 's/^#   /usage: /p' "$0" >&2; exit 2 ;;
esac

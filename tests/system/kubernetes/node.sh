# shellcheck shell=bash
# The first process in the cluster's namespaces. cluster.sh starts it.
set -euo pipefail
[ $$ = 1 ] || { echo "use cluster.sh up" >&2; exit 2; }
state=$CLUSTER/state address=10.244.0.1 volumes=40
# No proxy serves the addresses of Services. The first one, that of the API server, belongs to the node.
services=10.244.255.0/24 api=10.244.255.1
cd "$state"

start() { "$@" &>"log/$1" & }

isolate() {
  mount -t proc proc /proc
  # Only the settings of this network namespace stay writable.
  mount --bind /proc/sys /proc/sys
  mount --bind /proc/sys/net /proc/sys/net
  mount -o remount,bind,ro /proc/sys
  # crun supports cgroup v1 or v2, but not both at once.
  if [ -d /sys/fs/cgroup/unified ]; then mount -t tmpfs -o ro tmpfs /sys/fs/cgroup/unified; fi
  mount -t tmpfs tmpfs /run
  for folder in var/lib var/log; do mkdir -p $folder && mount --bind $folder /$folder; done
  printf 'nameserver %s\nsearch cluster.local\n' $address >resolv.conf && mount --bind resolv.conf /etc/resolv.conf
  mount --make-rshared /
  hostname node
  ip link set lo up
  # Without an address of its own a bridge takes that of a pod's link, and changes it when the pod ends.
  ip link add pods address 02:00:00:00:00:01 type bridge
  ip address add $address/16 dev pods
  ip address add $api/32 dev pods
  ip link set pods up
}

control_plane() {
  local token
  token=$(openssl rand -hex 16)
  openssl ecparam -name prime256v1 -genkey -noout -out api.key
  openssl req -x509 -key api.key -subj /CN=kubernetes -addext "subjectAltName=IP:$address,IP:$api" -out api.crt
  echo "$token,admin,admin,system:masters" >tokens.csv
  cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: local, cluster: {server: "https://$address", certificate-authority: $state/api.crt}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: local, context: {cluster: local, user: admin}}]
current-context: local
END
  chmod 600 kubeconfig tokens.csv
  start etcd --data-dir etcd --unsafe-no-fsync
  # The watch cache and WatchList need an etcd that reports the progress of watches. With this one, Strimzi's operator would wait for ever.
  start kube-apiserver --watch-cache=false --feature-gates WatchList=false --etcd-servers http://127.0.0.1:2379 --advertise-address $address --secure-port 443 \
    --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC \
    --service-account-issuer https://$address --service-account-key-file api.key --service-account-signing-key-file api.key \
    --service-cluster-ip-range $services --kubelet-preferred-address-types InternalIP
  until curl -fs --cacert api.crt https://$address/readyz; do sleep 1; done
  local common=(--kubeconfig kubeconfig --leader-elect=false --secure-port 0)
  start kube-controller-manager "${common[@]}" --root-ca-file api.crt --service-account-private-key-file api.key \
    --flex-volume-plugin-dir "$state/flex"
  start kube-scheduler "${common[@]}"
}

runtime() {
  mkdir cni
  cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods",
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/16", "gateway": "$address"}}]}
END
  cat >crun <<END
#!/bin/sh
LD_LIBRARY_PATH=$CLUSTER/debian/usr/lib/$(uname -m)-linux-gnu exec $CLUSTER/debian/usr/bin/crun --cgroup-manager=disabled "\$@"
END
  chmod +x crun
  cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {bin_dir = "$CLUSTER/debian/usr/lib/cni", conf_dir = "$state/cni"}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {BinaryName = "$state/crun"}
END
  start containerd --config containerd.toml
}

node() {
  ctr images import pause.tar
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
localStorageCapacityIsolation: false
makeIPTablesUtilChains: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: "0%"}
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$address]
clusterDomain: cluster.local
volumePluginDir: $state/flex
END
  start kubelet --config kubelet.yaml --kubeconfig kubeconfig --node-ip $address
}

# Nothing is forwarded. Answers are cached only for one namespace, since clusters differ in that.
names() {
  cat >Corefile <<END
.:53 {
  errors
  kubernetes cluster.local in-addr.arpa {
    kubeconfig $state/kubeconfig local
    ttl 30
  }
  cache 30 rollouts-dns-cache.svc.cluster.local
}
END
  start coredns -conf Corefile
}

# A stock of empty volumes, each used once. Unlike hostPath, "local" volumes obey fsGroup.
storage() {
  cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
  for number in $(seq $volumes); do
    mkdir -p "volumes/v$number/lost+found"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: v$number}
spec:
  storageClassName: local
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $state/volumes/v$number}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
  done
}

isolate
runtime
control_plane
node
names
storage | kubectl create --validate=false -f -
touch started
# Collects orphans.
while true; do sleep 3600 & wait $!; done

#!/bin/sh
# engine.sh podman|dockerd DIRECTORY REGISTRY: serves DIRECTORY/engine.sock. Only for a process with namespaces of its own.
set -eu
cd "$2"
if [ "$1" = dockerd ]; then
    exec dockerd --host "unix://$PWD/engine.sock" --data-root "$PWD/store" --storage-driver vfs --log-level error
fi
# Podman's own limits need CAP_SYS_RESOURCE, and its defaults need systemd.
cat >containers.conf <<END
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
END
cat >registries.conf <<END
[[registry]]
location = "$3"
insecure = true
END
export CONTAINERS_CONF="$PWD/containers.conf" CONTAINERS_REGISTRIES_CONF="$PWD/registries.conf"
exec podman --root "$PWD/store" --storage-driver vfs system service --time 0 "unix://$PWD/engine.sock"

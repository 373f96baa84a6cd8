# The first process of new namespaces. It builds a root directory in memory, in which the machine's programs and the
# repository are read-only, and starts shell.sh there.
set -euo pipefail
exchange=$1 repository=$2 binaries=$3 tools=$4
root=$exchange/root

share() {
    if [ -d "$1" ]; then mkdir -p "$root$2"; else touch "$root$2"; fi
    mount --bind -o ro "$1" "$root$2"
}

mkdir "$root"
mount -t tmpfs -o mode=755 book "$root"
cd "$root"
mkdir -p book dev etc/{octelium,ssl} home/reader/work opt proc run tmp var/{lib,log,tmp}
ln -s ../run var/run
mount --bind "$exchange" book
mount -t proc proc proc

for path in /usr /bin /sbin /lib /lib64; do
    if [ -L $path ]; then cp -P $path .; elif [ -d $path ]; then share $path $path; fi
done
for path in /etc/{alternatives,crypto-policies,ld.so.cache,mime.types,pki,ssl/certs,ssl/openssl.cnf}; do
    if [ -e $path ]; then share $path $path; fi
done
for device in full null random urandom zero; do
    touch dev/$device
    mount --bind /dev/$device dev/$device
done
# Under another name, so that no page asks at the developer's terminal. A page that makes its own links it.
touch dev/controlling-tty
mount --bind /dev/tty dev/controlling-tty
ln -s /proc/self/fd dev/fd
ln -s fd/0 dev/stdin
ln -s fd/1 dev/stdout
ln -s fd/2 dev/stderr

share "$repository" /repository
mount -t tmpfs book usr/local
mkdir usr/local/bin
for program in octelium-node octeliumctl octelium; do
    if [ ! -x "$binaries/$program" ]; then
        echo "there is no $binaries/$program: run \`cargo programs\` first" >&2
        exit 1
    fi
    share "$binaries/$program" /usr/local/bin/$program
done
if [ -x "$tools/grpc/bin/grpcurl" ]; then
    share "$tools/grpc/bin/grpcurl" /usr/local/bin/grpcurl
fi
# The reader is root already.
printf '#!/bin/sh\nexec env "$@"\n' >usr/local/bin/sudo
chmod +x usr/local/bin/sudo

cp book/hosts etc/hosts
echo 'hosts: files' >etc/nsswitch.conf
echo 'nameserver 127.0.0.1' >etc/resolv.conf
echo 'root:x:0:0::/home/reader:/bin/bash' >etc/passwd
echo 'root:x:0:' >etc/group
# On a terminal, curl prints no progress either.
echo no-progress-meter >home/reader/.curlrc
ip link set lo up

export HOME=/home/reader USER=root LANG=C.UTF-8 PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
# Below a plain chroot, the kernel refuses the user namespace of `run --sandbox`.
mount --move . /
exec chroot . bash /repository/node/tests/book/shell.sh

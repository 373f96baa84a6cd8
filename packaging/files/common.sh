create_user() {
    getent group octelium >/dev/null || groupadd --system octelium
    getent passwd octelium >/dev/null ||
        useradd --system --gid octelium --home-dir /var/lib/octelium-home --no-create-home --shell /usr/sbin/nologin octelium
    [ -d /var/lib/octelium-home ] || install -d -o octelium -g octelium -m 700 /var/lib/octelium-home

    # Up to 0.5.0, the home was the data directory. It stays while a KMS's program may read it, and the node warns of that.
    if [ "$(getent passwd octelium | cut -d: -f6)" = /var/lib/octelium ] && ! is_key_wrapped; then
        # This fails while the node runs.
        usermod --home /var/lib/octelium-home octelium 2>/dev/null || true
    fi
}

is_key_wrapped() {
    grep -qs '^octelium-wrapped-key' /var/lib/octelium/sealing.key || grep -qs '^[^#]*sealingKeyUnwrap' /etc/octelium/node.yaml
}

# systemd would create it too, but `octelium-node check` looks for it before the first start.
create_log_directory() {
    [ -d /var/log/octelium ] || install -d -o octelium -g octelium -m 750 /var/log/octelium
}

# The directory may come to hold a join token and the keys of certificates.
protect_settings() {
    chgrp octelium /etc/octelium
    chmod 750 /etc/octelium
}

# The packaged file doesn't have it, since dpkg would stop every upgrade to ask about the changed file. Settings and data that were there
# before the package keep their meaning.
set_edition() {
    [ ! -e /var/lib/octelium/sealing.key ] && grep -qs '^#domain:' /etc/octelium/node.yaml || return 0
    grep -q '^edition:' /etc/octelium/node.yaml || sed -i 's/^#edition:/edition:/' /etc/octelium/node.yaml
}

systemd_runs() {
    [ -d /run/systemd/system ]
}

# Restarts the running node with the program $1. The command $2 does so if the node is too old for that, or can't be asked.
restart_node() {
    status=0
    "$1" restart --config /etc/octelium/node.yaml || status=$?
    [ $status -eq 3 ] || return $status
    if is_key_wrapped; then
        echo "The node keeps running, since it can't say whether its KMS works. Test that, and run: systemctl restart octelium" >&2
        return 1
    fi
    echo "Restarting the node through systemd instead."
    "$2" restart octelium.service
}

print_first_steps() {
    if [ -e /var/lib/octelium/sealing.key ]; then
        echo "Octelium is installed, but not started. It has a cluster's data in /var/lib/octelium. To start it:"
        echo "  1. Check that /etc/octelium/node.yaml has the domain of that cluster."
        echo "  2. Run: systemctl enable --now octelium"
        return
    fi
    cat <<END
Octelium is installed, but not started. To start it:
  1. Set "domain" in /etc/octelium/node.yaml. The first start creates a cluster, whose domain can't be changed.
  2. Run: systemctl enable --now octelium
END
}

print_what_is_kept() {
    [ ! -e /var/lib/octelium/sealing.key ] || echo "Kept /var/lib/octelium, with the cluster's state and its sealing key."
    [ -z "$(ls -A /var/log/octelium 2>/dev/null)" ] || echo "Kept /var/log/octelium, with the access log."
}

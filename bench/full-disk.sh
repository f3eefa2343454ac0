# The way back from a full disk, with client-go. Sourced by scripts/bench.sh, after bench/nodes.sh. Mounts a tmpfs
# for each node, which needs root and that much memory.

# `full_disk [DELETION...]`: range, oldest, scattered or txn. DISK_MIB, VALUE_BYTES and NODES set the sizes.
full_disk() {
    local deletion mib=${DISK_MIB:-600} bytes=${VALUE_BYTES:-10000} nodes=${NODES:-1}
    [[ $mib =~ ^[1-9][0-9]{2,5}$ ]] || fail "DISK_MIB=$mib is no number of MiB from 100 on"
    [[ $bytes =~ ^[1-9][0-9]{0,6}$ ]] || fail "VALUE_BYTES=$bytes is no size of a value"
    [[ $nodes == [13] ]] || fail "NODES=$nodes is neither 1 nor 3"
    (($#)) || set -- range oldest scattered txn
    trap 'end_disks; end_all' EXIT
    # Deleted versions keep their room for the life time.
    printf '[gc]\nlife-time = "10s"\n' >"$work/config"
    for deletion in "$@"; do
        printf '\n%s node(s) on %s MiB, values of %s bytes, deletion: %s\n' "$nodes" "$mib" "$bytes" "$deletion"
        start_on_disks "$nodes" "$mib"
        "$kvbench" -op full-disk -addr "${addresses[disk1/data]}" -size "$bytes" -deletion "$deletion" ||
            fail "no way back: $(tail -n 3 "$work/disk1.log")"
        check_disks
        end_disks
    done
}

# `start_on_disks NODES MIB`
start_on_disks() {
    local node
    for ((node = 1; node <= $1; node++)); do
        mkdir "$work/disk$node"
        mount -t tmpfs -o "size=$2m" pontoon-bench "$work/disk$node" || fail "a tmpfs cannot be mounted here"
        ln -s "$work/disk$node.log" "$work/disk$node/data.log"
        start_node "disk$node/data" "${addresses[disk1/data]:-}"
    done
    (($1 == 1)) || wait_for_replicas "${addresses[disk1/data]}"
}

check_disks() {
    local name
    for name in "${!pids[@]}"; do
        kill -0 "${pids[$name]}" || fail "a node has ended: $(tail -n 1 "$work/$name.log")"
        printf '%s: %s MiB are free, %s errors of RocksDB\n' "${name%/*}" \
            "$(($(stat -f -c '%a * %S' "$work/$name") >> 20))" \
            "$(grep -c 'RocksDB reports an error' "$work/$name.log" || true)"
    done
}

end_disks() {
    local pid disk
    for pid in "${pids[@]}"; do
        kill -KILL "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
    pids=() addresses=() all_pids=() server_pid=
    for disk in "$work"/disk?; do
        ! mountpoint -q "$disk" || umount "$disk"
        rm -rf "$disk" "$disk.log"
    done
}

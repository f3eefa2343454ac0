#!/usr/bin/env bash
# This machine's figures.
#
#     ./x bench              put, get and mix at 1, 16, 64 and 256 clients: etcd and Pontoon in turn
#     ./x bench --quick      the same, fewer operations, up to 64 clients
#     ./x bench txn [--quick]   transactions beside etcd's and beside raw calls
#     ./x bench etcd [1|3|idle|large...]  etcd's API beside etcd: calls on one node and on three, idle watches,
#                            and LARGE_MIB (2048) of values on three nodes. OPS (40000) scales the loads
#     ./x bench against PROGRAM [quick|large|1|3...]  beside another build of Pontoon: ten kinds of work on one node and
#                            on three, further calls, and a GiB of large values on NODES (1);
#                            ROUNDS (12), KEYS (400000), KINDS (txn raw)
#     ./x bench tikv PD-ADDRESS PIDS  these kinds beside an empty TiKV of API version 1 on this machine; PIDS
#                            are all its processes, with commas. The keys that are written stay
#     ./x bench cores [1|3]  the busiest thread and lock of a node that is sized for CORES (16); LIST=1 lists all
#     ./x bench train        the work that trains `./x package --tuned`; measures nothing
#     ./x bench start        how long starts and stops take, bulk load, memory, idle processor time, disk
#     ./x bench regions      what 10,000 regions on one node cost
#     ./x bench cluster      three nodes beside one, and what it takes to move a large region
#     ./x bench splits       puts on three nodes while regions are cut, and what a cut costs each
#     ./x bench size [KEYS...]  what calls cost on 100,000, 1 and 10 million keys, or on as many as are given
#     ./x bench values [FLAGS]  what a MiB costs in values of 64 KiB to 8 MiB; the flags are the server's
#     ./x bench history [KEYS]  what transactions cost on keys with ten versions each
#     ./x bench gc [SECONDS [KEYS [LIFE-TIME-SECONDS]]]  disk and reads while the same keys are updated again and again
#     ./x bench full-disk [range|oldest|scattered|txn...]  from a deletion on a full disk of DISK_MIB to new writes
#     ./x bench tls          puts and gets per processor second, over TLS and in plain text
#     ./x bench permissions  the processor time that logins add to puts and gets, among ROLES (1000) roles
#     ./x bench backup [PROGRAM]  backup and restore of 2 GiB, beside another build; p99 of clients meanwhile
#     ./x bench import [ROWS]  import and export of 10 million rows: raw and transactional, sorted and not
#     ./x bench changes [delay|puts|catch-up|idle...]  the change feed and the continuous backup on three nodes
#     ./x bench page         the web page and a scrape with 10,000 regions
#
# Nothing else should run meanwhile. Servers run on fresh folders of the same disk, and each is ended by
# its process id, however this script ends.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/clients.sh
source bench/servers.sh

need_pontoon
if [[ ${1:-} == size ]]; then
    source bench/size.sh
    sizes "${@:2}"
    exit
elif [[ ${1:-} == values ]]; then
    source bench/size.sh
    large_values "${@:2}"
    exit
elif [[ ${1:-} == history ]]; then
    source bench/size.sh
    many_versions "${@:2}"
    exit
elif [[ ${1:-} == gc ]]; then
    source bench/size.sh
    source bench/gc.sh
    updates "${@:2}"
    exit
elif [[ ${1:-} == import ]]; then
    source bench/import.sh
    "$@"
    exit
elif [[ ${1:-} == splits ]]; then
    source bench/figures.sh
    source bench/nodes.sh
    source bench/splits.sh
    splits
    exit
elif [[ ${1:-} =~ ^(tls|backup|page)$ ]]; then
    source bench/figures.sh
    source bench/operations.sh
    source bench/tls.sh
    source bench/backup.sh
    source bench/page.sh
    "$@"
    exit
fi
need_go
kvbench="$clients_folder/kvbench"
env -C bench/kvbench go build -o "$kvbench" .

case "${1:-}" in
    '' | --quick)
        need_debian_packages etcd-server fio
        source bench/compare.sh
        compare "${1:-}"
        ;;
    txn)
        need_debian_packages etcd-server
        source bench/compare.sh
        source bench/nodes.sh
        source bench/txn.sh
        transactions "${2:-}"
        ;;
    etcd)
        hash etcd 2>/dev/null || need_debian_packages etcd-server
        source bench/figures.sh
        source bench/nodes.sh
        source bench/etcd.sh
        etcd_api "${@:2}"
        ;;
    changes)
        hash curl 2>/dev/null || need_debian_packages curl
        source bench/figures.sh
        source bench/nodes.sh
        source bench/etcd.sh
        source bench/changes.sh
        "$@"
        ;;
    encryption)
        source bench/figures.sh
        source bench/encryption.sh
        encryption
        ;;
    permissions)
        source bench/figures.sh
        source bench/operations.sh
        source bench/tls.sh
        source bench/permissions.sh
        permissions
        ;;
    against | tikv)
        source bench/compare.sh
        source bench/nodes.sh
        source bench/kinds.sh
        source bench/against.sh
        "$@"
        ;;
    train)
        source bench/compare.sh
        source bench/nodes.sh
        source bench/kinds.sh
        source bench/train.sh
        train
        ;;
    cores)
        hash curl 2>/dev/null || need_debian_packages curl
        source bench/compare.sh
        source bench/nodes.sh
        source bench/cores.sh
        "$@"
        ;;
    start)
        source bench/figures.sh
        figures
        ;;
    cluster)
        source bench/figures.sh
        source bench/nodes.sh
        source bench/cluster.sh
        cluster
        ;;
    full-disk)
        source bench/nodes.sh
        source bench/full-disk.sh
        full_disk "${@:2}"
        ;;
    regions)
        source bench/figures.sh
        source bench/regions.sh
        regions
        ;;
    *) fail "unknown argument '$1': ./x help lists the benchmarks" ;;
esac

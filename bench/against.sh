# This build beside another program of Pontoon. Sourced by scripts/bench.sh, after bench/kinds.sh.

readonly large_keys=16000

# `against PROGRAM [PART...]`: the kinds of work on `1` node and on `3`, with `quick` further calls on one node, and
# with `large` a GiB of large values on NODES (1).
against() {
    local program=${1:-} part
    [[ -x $program ]] || fail "./x bench against needs the path of another program of Pontoon"
    shift
    (($#)) || set -- quick 1 3
    for part; do
        case $part in
            quick) all_kinds 1 "$keys" "more_txn more_raw" other "$program" ;;
            1 | 3) all_kinds "$part" "$((${KEYS:-400000} / part))" "${KINDS:-txn raw}" other "$program" ;;
            large) kinds_rounds=${ROUNDS:-3} all_kinds "${NODES:-1}" "$large_keys" large other "$program" ;;
            *) fail "./x bench against has the parts quick, large, 1 and 3, not '$part'" ;;
        esac
    done
}

kinds_of_more_txn() {
    load_row "transactional load" txn
    kind_row "read at a known timestamp" txn getat 64 24000
    kind_row "transaction that writes two keys" txn put2 64 8000
    kind_row "transaction that reads and writes two keys" txn swap 64 6000
    kind_row "pessimistic transaction that writes a key" txn lock 64 6000
    kind_row "transactional scan of 200 rows" txn scan 16 2000 -batch 200
    kind_row "the same, backward" txn rscan 16 2000 -batch 200
}

kinds_of_more_raw() {
    load_row "raw load" raw
    kind_row "raw get, one client" raw get 1 4000
    kind_row "raw get, 16 clients" raw get 16 24000
    kind_row "raw put, 16 clients" raw put 16 12000
    kind_row "raw gets and puts, half and half" raw mix 64 32000
    kind_row "raw scan of 200 rows" raw scan 16 2000 -batch 200
    kind_row "the same raw scan, backward" raw rscan 16 2000 -batch 200
}

# The first overwriting only brings the dead values to their steady share.
kinds_of_large() {
    local large=(-size 65536)
    kind_row "load of 64 KiB" raw load 8 "$((key_count * nodes))" -batch 4 "${large[@]}"
    kind_row "put of 64 KiB, first overwriting" raw put 16 "$((key_count * nodes / 2))" "${large[@]}"
    kind_row "put of 64 KiB, steady overwriting" raw put 16 "$((key_count * nodes))" "${large[@]}"
    kind_row "get of 64 KiB" raw get 16 "$key_count" "${large[@]}"
}

#!/usr/bin/env bash
# The unmodified JuiceFS, a file system that keeps names and attributes in TiKV, on the release binary: one
# server (or, with PONTOON_NODES, a cluster), one function for each subject. Run by interop/run, which counts
# the lines `ok` and `FAILED`; `juicefs` is found by its path. Mounts, so it needs root and /dev/fuse.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../subjects.sh"

readonly some_files=crates/engine/raft
here=$folder/here
there=$folder/there
trap 'unmount; stop' EXIT

mount_at() {
    juicefs mount -d --no-usage-report --cache-dir "$folder/cache" --log "$folder/mount.log" "$volume" "$1"
}

unmount() {
    local place
    for place in "$here" "$there"; do
        if mountpoint --quiet "$place"; then
            juicefs umount --force "$place" || true
        fi
    done
}

format() {
    juicefs format --storage file --bucket "$folder/objects/" "$volume" files
    mount_at "$here"
}

files() {
    cp -r "$some_files" "$here/copied"
    diff -r "$some_files" "$here/copied"
    mv "$here/copied" "$here/moved"
    ln "$here/moved/Cargo.toml" "$here/linked"
    ln -s moved/src "$here/symbolic"
    expect 'names of a file' "$(stat --format=%h "$here/linked")" 2
    diff -r "$some_files/src" "$here/symbolic/"
    rm -r "$here/moved/src"
    [[ ! -e $here/symbolic/lib.rs && -e $here/moved/Cargo.toml ]]
    truncate --size 10 "$here/linked"
    expect 'the other name' "$(stat --format=%s "$here/moved/Cargo.toml")" 10
}

# Data written at one mount can be read at another mount.
two_mounts() {
    mount_at "$there"
    echo one >"$here/shared"
    until_holds grep one "$there/shared"
    mv "$there/shared" "$there/renamed"
    until_holds test ! -e "$here/shared"
    expect 'the renamed file' "$(cat "$here/renamed")" one
}

# Four writers at each of two mounts, in one folder.
many_writers() {
    local writer file
    mkdir "$here/many"
    until_holds test -d "$there/many"
    for writer in "$here"/many/{1..4} "$there"/many/{5..8}; do
        for file in {1..25}; do
            echo "$file" >"$writer.new.$file"
            mv "$writer.new.$file" "$writer.$file"
        done &
    done
    wait
    until_holds has_files "$here/many" 200
    expect 'unfinished files' "$(find "$here/many" -name '*.new.*')" ''
}

has_files() {
    (($(find "$1" -type f | wc -l) == $2))
}

# Goes on while the server is killed under it, and misses nothing afterwards.
writer_under_a_kill() {
    local file
    mkdir "$here/killed"
    for file in {1..100}; do
        echo "$file" >"$here/killed/$file"
    done
    expect 'the files' "$(sort --numeric-sort "$here"/killed/*)" "$(seq 100)"
}

# JuiceFS finds no damage; the names can be taken elsewhere.
checked() {
    juicefs fsck "$volume"
    juicefs dump "$volume" "$folder/names.json"
    juicefs load "$copy" "$folder/names.json"
    juicefs status "$copy" >"$folder/status"
    grep --quiet '"Name": "files"' "$folder/status"
}

# The user's role ends with the paths that begin with "files".
foreign_volume() {
    refused '"shop"' timeout "$patience" juicefs status "${volume/\/files/\/foreign}"
}

start
volume=tikv://$address/files
copy=$volume-again
if [[ -n ${PONTOON_TLS:-} ]]; then
    # The keys of a volume are told apart by the path, which comes before the files.
    files="?ca=$PONTOON_TLS/ca.pem&cert=$PONTOON_TLS/client.pem&key=$PONTOON_TLS/client.key"
    volume+=$files
    copy+=$files
fi
run format files two_mounts many_writers
if [[ -z ${PONTOON_NODES:-} ]]; then
    run writer_under_a_kill &
    writer=$!
    until_holds test -e "$here/killed/10"
    restart
    wait "$writer"
fi
run checked
[[ -z ${PONTOON_LOGINS:-} ]] || run foreign_volume

# shellcheck shell=bash
# What a build needs of the machine. Sourced by ./x and by the scripts beside this file.
#
# As root on Debian (or Ubuntu) missing packages are installed, quietly; anywhere else they are named.

source scripts/rocksdb.sh

# Builds, caches and everything else that outlives a clone.
readonly cache_folder="${XDG_CACHE_HOME:-$HOME/.cache}/pontoon"

say() { printf 'x: %s\n' "$*" >&2; }

fail() {
    say "$*"
    exit 1
}

# Everything `./x run`, `test` and `check` need: a C++ compiler and libclang for RocksDB, and Rust.
need_build_tools() {
    need_debian_packages g++ libclang-dev
    need_rust
    leave_no_stale_crates
}

# Installs those of the Debian packages named that are missing, or says what to install.
need_debian_packages() {
    if ! command -v dpkg-query >/dev/null; then
        need_elsewhere
        return
    fi
    local missing=() package
    for package in "$@"; do
        debian_has "$package" || missing+=("$package")
    done
    ((${#missing[@]})) || return 0
    if ((EUID != 0)); then
        fail "please install: sudo apt-get install ${missing[*]}"
    fi
    say "installing ${missing[*]}"
    apt_get_install "${missing[@]}" || fail "apt-get could not install: ${missing[*]}"
}

need_python3() {
    hash python3 2>/dev/null || need_debian_packages python3
}

# `need_python_tools FOLDER PACKAGE...`: a virtual environment with these packages, made once.
need_python_tools() {
    local venv=$1
    shift
    [[ $(cat "$venv/installed.txt" 2>/dev/null) != "$*" ]] || return 0
    python3 -c 'import ensurepip, venv' 2>/dev/null || need_debian_packages python3 python3-venv
    rm -rf "$venv"
    python3 -m venv "$venv" && "$venv/bin/pip" install --quiet --disable-pip-version-check "$@" || return
    echo "$*" >"$venv/installed.txt"
}

# Node.js 20.19 or later, as eslint needs. Debian 12 has 18, so the fallback is conda-forge's.
need_node() {
    local own="$cache_folder/node"
    hash node npm 2>/dev/null && printf '%s\n' v20.19 "$(node --version)" | sort --version-sort --check=quiet && return
    [[ -x $own/bin/node ]] || micromamba create -q -y -p "$own" -c conda-forge nodejs=22 >&2 ||
        fail "please install Node.js 20.19 or later: https://nodejs.org"
    export PATH="$own/bin:$PATH"
}

# `find_server_program FILE PACKAGE...` prints the path of a program. If it is missing, FILE is unpacked from the first
# of these Debian packages that exists: to install the package would start a system service.
find_server_program() {
    local file=$1 name=${1##*/} new
    local program="$cache_folder/unpacked/$name"
    shift
    command -v "$name" && return
    if [[ ! -x $program ]]; then
        command -v apt-get >/dev/null || fail "please install $name"
        new=$(mktemp -d)
        download_first "$new" "$@" || { apt-get update &>/dev/null && download_first "$new" "$@"; } ||
            fail "apt-get could not download $name: please install it"
        dpkg-deb --extract "$new"/*.deb "$new/root" || return
        install -D "$new/root/$file" "$program" || return
        rm -r "$new"
    fi
    printf '%s\n' "$program"
}

# `download_first DIRECTORY PACKAGE...`
download_first() {
    local package
    for package in "${@:2}"; do
        env -C "$1" apt-get download "$package" &>/dev/null && return
    done
    return 1
}

debian_has() {
    [[ $(dpkg-query --show --showformat='${db:Status-Status}' "$1" 2>/dev/null) == installed ]]
}

apt_get_install() {
    local log
    log=$(mktemp)
    export DEBIAN_FRONTEND=noninteractive
    if apt-get install --yes --no-install-recommends "$@" >"$log" 2>&1 ||
        { apt-get update && apt-get install --yes --no-install-recommends "$@"; } >"$log" 2>&1; then
        rm -f "$log"
        return 0
    fi
    cat "$log" >&2
    rm -f "$log"
    return 1
}

# Not Debian: look for the programs themselves. libclang may lie in many places: the build looks for it, and
# explain_failure says what to do when there is none.
need_elsewhere() {
    command -v c++ >/dev/null || fail "please install a C++ compiler and libclang (clang-devel, llvm)"
}

# Cargo and the toolchain that rust-toolchain.toml names.
need_rust() {
    command -v cargo >/dev/null || fail "please install Rust: https://rustup.rs"
    command -v rustup >/dev/null || return 0
    local wanted
    wanted=$(sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
    if ! rustup toolchain list | grep -q "^$wanted-"; then
        say "installing Rust $wanted"
        rustup toolchain install "$wanted" --profile minimal --component clippy,rustfmt >/dev/null ||
            use_installed_rust "$wanted"
    fi
}

# No toolchain can be fetched: take the one that is there, if it is new enough.
use_installed_rust() {
    local wanted=$1 have toolchain
    toolchain=$(rustup default 2>/dev/null | cut -d' ' -f1)
    have=$(RUSTUP_TOOLCHAIN=$toolchain rustc --version 2>/dev/null | cut -d' ' -f2)
    if [[ -z $have || $(printf '%s\n' "$wanted" "$have" | sort --version-sort | head -n 1) != "$wanted" ]]; then
        fail "Rust $wanted is needed and could not be installed (there is: ${have:-none})"
    fi
    say "Rust $wanted could not be installed; going on with $have"
    export RUSTUP_TOOLCHAIN=$toolchain
}

# Clones share one build folder, and Cargo tells their crates apart by file times only. A clone that takes its turn
# gives each file that is the same in the last one the time that it has there: what was built from it is fresh. All
# other files are new. Where the last clone is gone, our crates (not the other ones) are built again.
#
# The compiler goes on from its notes of a crate's last build only in the folder where that build ran. The notes
# of the last other clone are kept, so a clone that is made anew in the same place is built in a fraction.
leave_no_stale_crates() {
    local stamp="$CARGO_TARGET_DIR/last-clone" notes="$CARGO_TARGET_DIR/release/incremental" last=$PWD
    mkdir -p "$CARGO_TARGET_DIR"
    [[ ! -f $stamp ]] || last=$(<"$stamp")
    if [[ $last != "$PWD" ]]; then
        if [[ -d $last/crates ]]; then
            take_file_times "$last"
        else
            rm -rf "$CARGO_TARGET_DIR"/*/.fingerprint/pontoon-*
        fi
        swap_folders "$notes" "$(notes_aside "$notes" "$last")" "$(notes_aside "$notes" "$PWD")"
    fi
    printf '%s\n' "$PWD" >"$stamp"
}

# `take_file_times CLONE`: what is the same here as there gets the time that it has there. A folder is the same when
# it holds the same names: build scripts are run again when one of theirs changes.
take_file_times() {
    local other=$1 path
    find crates -exec touch {} +
    while IFS= read -r -d '' path; do
        ! same_file_or_names "$other/$path" "$path" || touch --reference="$other/$path" "$path"
    done < <(find crates -print0)
}

same_file_or_names() {
    if [[ -d $2 ]]; then
        [[ $(ls -A "$1" 2>/dev/null) == "$(ls -A "$2")" ]]
    else
        cmp --quiet "$1" "$2"
    fi
}

# Where the notes for a clone wait for its next build.
notes_aside() { printf '%s-%s' "$1" "$(cksum <<<"$2" | cut -d' ' -f1)"; }

# `swap_folders FOLDER OUT IN`: keeps FOLDER as OUT, puts IN in its place, and forgets all others beside them.
swap_folders() {
    local folder=$1 out=$2 in=$3 other
    for other in "$folder"-*; do
        [[ $other == "$in" ]] || rm -rf "$other"
    done
    [[ ! -d $folder ]] || mv "$folder" "$out"
    [[ ! -d $in ]] || mv "$in" "$folder"
}

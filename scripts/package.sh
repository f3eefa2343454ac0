# shellcheck shell=bash
# `./x package`: what people install who have no compiler. Sourced by ./x.
#
#     pontoon-VERSION-linux-ARCH.tar.gz    the program, a configuration, a unit of systemd, docs, man pages, completions
#     pontoon_VERSION_ARCH.deb             the same, with a user, a data folder and a running service
#     pontoon-VERSION-py3-none-*.whl       the program and the module of python/
#     container/                           the program and a Containerfile
#     pontoon-VERSION-linux-ARCH.debug     names of functions, for a debugger
#
# A program asks for the C library of the machine that linked it, or a newer one. So on Debian it is linked with
# the libraries of an old release, and with its own copy of the C++ library: it then runs on all systems since 2020.

# The oldest release that the program runs on. scripts/package-check.sh checks the packages against it.
readonly oldest_debian=bullseye

readonly wheel_version=0.48.0

readonly arm64=aarch64-linux-gnu

# `package [--tuned | --arm64 | --program FILE] [FOLDER]`
package() {
    local program=${packaged:?}
    need_debian_packages binutils dpkg-dev
    case ${1:-} in
        --program)
            program=${2:-}
            [[ -f $program && -x $program ]] || fail "--program needs a built program, and '$program' is none"
            shift 2
            ;;
        --tuned)
            build_tuned
            program=${tuned:?}
            shift
            ;;
        --arm64)
            need_build_tools
            build_for_arm64 || fail "the build for arm64 failed (see above)"
            program="$CARGO_TARGET_DIR/aarch64-unknown-linux-gnu/dist/pontoon"
            shift
            ;;
        -*) fail "./x package takes --tuned, --arm64 or --program FILE, not '$1'" ;;
        *) build_packaged ;;
    esac
    package_program "$(realpath "$program")" "${1:-$CARGO_TARGET_DIR/packages}"
}

# With Debian's cross compiler. RocksDB's package compiles itself: the units of scripts/rocksdb.sh are for x86-64.
build_for_arm64() (
    need_debian_packages "g++-$arm64"
    rustup target add aarch64-unknown-linux-gnu || exit
    unset ROCKSDB_LIB_DIR ROCKSDB_INCLUDE_DIR
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=$arm64-gcc
    export BINDGEN_EXTRA_CLANG_ARGS_aarch64_unknown_linux_gnu=-I/usr/$arm64/include
    cargo_dist aarch64-unknown-linux-gnu
)

# `machine_of PROGRAM`: as `uname -m` names it.
machine_of() {
    case $(LC_ALL=C readelf --file-header "$1") in
        *Machine:*X86-64*) echo x86_64 ;;
        *Machine:*AArch64*) echo aarch64 ;;
        *) uname -m ;;
    esac
}

# `take_tools_for PROGRAM`: sets `machine`, and for a program of another machine the prefix of its `binutils` and the
# `emulator` that runs it.
take_tools_for() {
    machine=$(machine_of "$1")
    binutils=
    emulator=()
    [[ $machine != "$(uname -m)" ]] || return 0
    [[ $machine == aarch64 ]] || fail "a program for $machine must be packaged on such a machine"
    need_debian_packages "g++-$arm64" qemu-user
    binutils=$arm64-
    emulator=(qemu-aarch64 -L "/usr/$arm64")
}

# `package_program PROGRAM FOLDER`
package_program() {
    local program=$1 folder=$2 version name share
    take_tools_for "$program"
    version=$("${emulator[@]}" "$program" version | cut -d' ' -f2)
    name="pontoon-$version-linux-$machine"
    mkdir -p "$folder"
    folder=$(cd "$folder" && pwd)
    [[ $program != "$folder/container/"* ]] || fail "$program would be overwritten: name another folder"
    rm -rf "${folder:?}/container" "${folder:?}/$name"* "${folder:?}"/pontoon_*.deb "${folder:?}"/pontoon-*.whl
    mkdir "$folder/container"

    "${binutils}objcopy" --only-keep-debug "$program" "$folder/$name.debug"
    "${binutils}objcopy" --strip-all --add-gnu-debuglink="$folder/$name.debug" "$program" "$folder/container/pontoon"
    cp ops/package/{Containerfile,pontoon-start} "$folder/$name.debug" "$folder/container/"
    share=$(mktemp -d)
    write_share "$program" "$share"
    package_tar "$folder" "$name" "$share"
    package_deb "$folder" "$version" "$share"
    package_wheel "$folder" "$version"
    rm -r "$share"
    say "needs glibc $(newest_glibc "$folder/container/pontoon"); in $folder:"
    (cd "$folder" && du -h --apparent-size -- * | sed 's/^/    /') >&2
}

# `write_share PROGRAM FOLDER`: the files for /usr/share.
write_share() {
    local pontoon=("${emulator[@]}" "$1") share=$2 place
    mkdir -p "$share/doc/pontoon/ops"
    "${pontoon[@]}" man-pages "$share/man/man1"
    gzip -9 --no-name "$share"/man/man1/*
    for place in bash:bash-completion/completions/pontoon zsh:zsh/vendor-completions/_pontoon \
        fish:fish/vendor_completions.d/pontoon.fish; do
        mkdir -p "$(dirname "$share/${place#*:}")"
        "${pontoon[@]}" completions "${place%:*}" >"$share/${place#*:}"
    done
    cp -r README.md CHANGELOG.md docs "$share/doc/pontoon/"
    cp -r ops/{compose.yaml,grafana,helm,prometheus} "$share/doc/pontoon/ops/"
    chmod -R u=rwX,go=rX "$share"
}

package_tar() {
    local folder=$1 name=$2 share=$3 root
    root=$(mktemp -d)
    mkdir "$root/$name"
    cp "$folder"/container/{pontoon,*.debug} ops/package/pontoon.{toml,service} LICENSE README.md "$root/$name/"
    cp -a "$share" "$root/$name/share"
    tar --create --gzip --owner=0 --group=0 --numeric-owner --file="$folder/$name.tar.gz" -C "$root" "$name"
    rm -r "$root"
}

package_wheel() {
    local folder=$1 version=$2 venv="$cache_folder/wheel-$wheel_version" root glibc platform info
    need_python_tools "$venv" "wheel==$wheel_version"
    root=$(mktemp -d)
    glibc=$(newest_glibc "$folder/container/pontoon")
    platform=manylinux_${glibc/./_}_$machine
    # The tag promises nothing about the version of a C++ library.
    ! needs_cxx_library "$folder/container/pontoon" || platform=linux_$machine
    info="$root/pontoon-$version.dist-info"
    install -D -m 0755 "$folder/container/pontoon" "$root/pontoon/bin/pontoon"
    install -m 0644 python/pontoon/{*.py,py.typed} "$root/pontoon/"
    install -D -m 0644 LICENSE "$info/licenses/LICENSE"
    printf '%s\n' 'Metadata-Version: 2.4' 'Name: pontoon' "Version: $version" \
        'Summary: Runs a node of Pontoon, a transactional key-value store, for tests and notebooks' \
        'License-Expression: Apache-2.0' 'License-File: LICENSE' 'Requires-Python: >=3.9' >"$info/METADATA"
    printf '%s\n' 'Wheel-Version: 1.0' 'Generator: pontoon' 'Root-Is-Purelib: false' \
        "Tag: py3-none-$platform" >"$info/WHEEL"
    printf '%s\n' '[console_scripts]' 'pontoon = pontoon.__main__:main' >"$info/entry_points.txt"
    "$venv/bin/wheel" pack --dest-dir "$folder" "$root" >/dev/null
    rm -r "$root"
}

package_deb() {
    local folder=$1 version=$2 share=$3 root arch libraries="libgcc-s1, passwd, init-system-helpers (>= 1.54)"
    root=$(mktemp -d)
    arch=$(dpkg --print-architecture)
    [[ $machine != aarch64 ]] || arch=arm64
    if needs_cxx_library "$folder/container/pontoon"; then
        libraries="libstdc++6, $libraries"
    fi
    chmod 0755 "$root"
    install -D -m 0755 "$folder/container/pontoon" "$root/usr/bin/pontoon"
    install -D -m 0644 -t "$root/usr/lib/debug/usr/bin" "$folder"/container/*.debug
    install -D -m 0644 ops/package/pontoon.service "$root/lib/systemd/system/pontoon.service"
    install -D -m 0644 ops/package/pontoon.toml "$root/etc/pontoon/pontoon.toml"
    cp -a "$share" "$root/usr/share"
    install -D -m 0644 LICENSE "$root/usr/share/doc/pontoon/copyright"
    install -d "$root/DEBIAN"
    install -m 0755 ops/package/{preinst,postinst,prerm,postrm} "$root/DEBIAN/"
    echo /etc/pontoon/pontoon.toml >"$root/DEBIAN/conffiles"
    cat >"$root/DEBIAN/control" <<CONTROL
Package: pontoon
Version: $version
Architecture: $arch
Maintainer: The developers of Pontoon <pontoon@localhost>
Installed-Size: $(du -sk --apparent-size "$root/usr" | cut -f1)
Depends: libc6 (>= $(newest_glibc "$root/usr/bin/pontoon")), $libraries
Recommends: ca-certificates
Section: database
Priority: optional
Description: distributed, transactional key-value store
 One program that clients of TiKV and etcd work with as they are. The package
 runs a node on port 2379 of this machine; /etc/pontoon/pontoon.toml has its
 settings.
CONTROL
    # gzip unpacks several times faster than xz, and the dpkg of Debian 11 cannot read zstd.
    dpkg-deb --root-owner-group -Zgzip --build "$root" "$folder/pontoon_${version}_$arch.deb" >/dev/null
    rm -r "$root"
}

# The newest version of the C library that a program asks for.
newest_glibc() {
    readelf --version-info --wide "$1" | grep -o 'GLIBC_[0-9][0-9.]*' | sort -Vu | tail -1 | cut -d_ -f2
}

# Whether a program lacks its own copy of the C++ library.
needs_cxx_library() {
    [[ $(readelf --dynamic "$1") == *'[libstdc++'* ]]
}

# `cargo_dist TARGET [FLAG OF RUSTC...]`; an empty TARGET is this machine. Each crate inlines its own calls as
# usual. Across crates only small functions are inlined: larger ones add a tenth to the size, for about 2 % of speed.
cargo_dist() {
    cargo rustc --profile dist ${CI:+--locked} --package pontoon --bin pontoon ${1:+--target "$1"} -- \
        -Cllvm-args=-inlinedefault-threshold=20 -Cllvm-args=-inlinehint-threshold=60 "${@:2}"
}

build_packaged() {
    need_build_tools
    need_rocksdb
    build_for_old_systems ""
}

# `build_for_old_systems TARGET`. Without the old libraries, the program runs where the system is not older than this one.
build_for_old_systems() {
    local old="$cache_folder/$oldest_debian-libraries" flags=()
    if [[ $(dpkg --print-architecture 2>/dev/null) == amd64 ]]; then
        if [[ -d $old ]] || fetch_old_libraries "$old"; then
            mapfile -t flags < <(old_link_flags "$old")
        else
            say "the libraries of Debian $oldest_debian cannot be had: the program runs on systems like this one"
        fi
        # Rust's linker for this machine keeps one copy of equal functions and texts.
        flags+=("-Clink-arg=-Wl,--icf=all,-O2")
    fi
    cargo_dist "$1" "${flags[@]}" ||
        fail "the build failed (see above); if the linker misses a function of glibc, see scripts/old-glibc.c"
}

# `old_link_flags FOLDER`: flags of rustc, one a line. GCC searches this machine's libraries and start files before
# those of a sysroot, so -L and -B name the old ones too.
old_link_flags() {
    local libraries="$1/usr/lib/x86_64-linux-gnu"
    printf '%s\n' "-Lnative=$1/links" "-Lnative=$libraries" "-Clink-arg=-B$libraries" "-Clink-arg=--sysroot=$1" \
        "-Clink-arg=$PWD/scripts/old-glibc.c"
}

# `fetch_old_libraries FOLDER`: by apt, from where this machine has its packages, without installing anything.
fetch_old_libraries() {
    local folder=$1 apt here library new
    new=$(mktemp -d)
    mkdir -p "$new"/apt/{sources,state/lists/partial,cache/archives/partial} "$new/root/links"
    here=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
    sed "s/$here-updates//g; s/$here/$oldest_debian/g" \
        /etc/apt/sources.list.d/debian.sources >"$new/apt/sources/old.sources" 2>/dev/null || return 1
    apt=(-o "Dir::Etc::sourcelist=/dev/null" -o "Dir::Etc::sourceparts=$new/apt/sources" -o "Dir::State=$new/apt/state"
        -o "Dir::State::status=/dev/null" -o "Dir::Cache=$new/apt/cache")
    (cd "$new" && apt-get "${apt[@]}" update && apt-get "${apt[@]}" download libc6 libc6-dev libgcc-s1) \
        >/dev/null 2>&1 || return 1
    for library in "$new"/*.deb; do
        dpkg-deb --extract "$library" "$new/root"
    done
    # Found before the libraries of the system, whose C++ library is a shared one.
    ln -s "$(c++ -print-file-name=libstdc++.a)" "$new/root/links/"
    ln -sr "$new/root/lib/x86_64-linux-gnu/libgcc_s.so.1" "$new/root/links/"
    # Absolute links would lead to this machine's libraries.
    for library in "$new"/root/usr/lib/x86_64-linux-gnu/*.so "$new"/root/lib64/*; do
        if [[ $(readlink "$library") == /* ]]; then
            ln -sfr "$new/root$(readlink "$library")" "$library"
        fi
    done
    mv "$new/root" "$folder"
    rm -r "$new"
}

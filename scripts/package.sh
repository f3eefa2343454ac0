# shellcheck shell=bash
# `./x package`: what people install who have no compiler. Sourced by ./x.
#
#     pontoon-VERSION-linux-ARCH.tar.gz    the program, a configuration, a unit of systemd
#     pontoon_VERSION_ARCH.deb             the same, with a user, a data folder and a running service
#     container/                           the program and a Containerfile
#     pontoon-VERSION-linux-ARCH.debug     names of functions, for a debugger
#
# A program asks for the C library of the machine that linked it, or a newer one. So on Debian it is linked with
# the libraries of an old release, and with its own copy of the C++ library: it then runs on all systems since 2020.

# The oldest release that the program runs on. scripts/package-check.sh checks the packages against it.
readonly oldest_debian=bullseye

package() {
    need_build_tools
    need_debian_packages binutils dpkg-dev
    build_binary
    link_for_old_systems
    package_program "$binary" "${1:-$CARGO_TARGET_DIR/packages}"
}

# `package_program PROGRAM FOLDER`
package_program() {
    local program=$1 folder=$2 version arch name
    version=$("$program" version | cut -d' ' -f2)
    arch=$(uname -m)
    name="pontoon-$version-linux-$arch"
    mkdir -p "$folder"
    folder=$(cd "$folder" && pwd)
    rm -rf "${folder:?}/container" "${folder:?}/$name"* "${folder:?}"/pontoon_*.deb
    mkdir "$folder/container"

    objcopy --only-keep-debug "$program" "$folder/$name.debug"
    objcopy --strip-all --add-gnu-debuglink="$folder/$name.debug" "$program" "$folder/container/pontoon"
    cp ops/package/Containerfile "$folder/container/"
    package_tar "$folder" "$name"
    package_deb "$folder" "$version"
    say "needs glibc $(newest_glibc "$folder/container/pontoon"); in $folder:"
    (cd "$folder" && du -h --apparent-size -- * | sed 's/^/    /') >&2
}

package_tar() {
    local folder=$1 name=$2 root
    root=$(mktemp -d)
    mkdir "$root/$name"
    cp "$folder/container/pontoon" ops/package/pontoon.{toml,service} LICENSE README.md "$root/$name/"
    tar --create --gzip --owner=0 --group=0 --numeric-owner --file="$folder/$name.tar.gz" -C "$root" "$name"
    rm -r "$root"
}

package_deb() {
    local folder=$1 version=$2 root arch libraries="libgcc-s1, passwd, init-system-helpers (>= 1.54)"
    root=$(mktemp -d)
    arch=$(dpkg --print-architecture)
    # Unless it has its own copy.
    if objdump -p "$folder/container/pontoon" | grep -q 'NEEDED *libstdc++'; then
        libraries="libstdc++6, $libraries"
    fi
    chmod 0755 "$root"
    install -D -m 0755 "$folder/container/pontoon" "$root/usr/bin/pontoon"
    install -D -m 0644 ops/package/pontoon.service "$root/lib/systemd/system/pontoon.service"
    install -D -m 0644 ops/package/pontoon.toml "$root/etc/pontoon/pontoon.toml"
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
    objdump -T "$1" | grep -o 'GLIBC_[0-9.]*' | sort -Vu | tail -1 | cut -d_ -f2
}

# Links the program once more. Without the old libraries it stays as it is, and runs where the system is not older
# than this one.
link_for_old_systems() {
    local old="$cache_folder/$oldest_debian-libraries" flags
    [[ $(dpkg --print-architecture 2>/dev/null) == amd64 ]] || return 0
    if [[ ! -d $old ]] && ! fetch_old_libraries "$old"; then
        say "the libraries of Debian $oldest_debian cannot be had: the program runs on systems like this one"
        return
    fi
    mapfile -t flags < <(old_link_flags "$old")
    cargo_release rustc --package pontoon --bin pontoon -- "${flags[@]}" ||
        fail "the program cannot be linked with the libraries of Debian $oldest_debian: see scripts/old-glibc.c"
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

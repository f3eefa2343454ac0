#!/usr/bin/env bash
# Checks the packages that `./x package` has written to FOLDER.
#
#     scripts/package-check.sh FOLDER [RELEASE...]
#
# The program's size and glibc version are checked on any machine, and the .tar.gz and the wheel are used outside the
# checkout. Then the .deb is installed with apt in a new root of each Debian RELEASE (by default the oldest supported
# release), and the time to the first put is measured. That part needs root. It runs in namespaces of its own, and so
# uses no port of this machine. The root has no systemd: the script runs the unit's command as the unit's user, and a
# recorder stands for systemctl.
#
# Of packages for another machine only the .tar.gz is used, under qemu-user.
set -euo pipefail
folder=$(realpath "${1:?usage: scripts/package-check.sh FOLDER [RELEASE...]}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/setup.sh
source scripts/package.sh

readonly bytes_max=40000000
readonly glibc_max=2.31
readonly first_put_ms_max=5000

work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
failed=0

# `check WHAT COMMAND...`
check() {
    if "${@:2}"; then
        printf 'ok      %s\n' "$1"
    else
        printf 'FAILED  %s\n' "$1"
        failed=1
    fi
}

check_program() {
    local program="$work/deb/usr/bin/pontoon" bytes glibc libraries
    dpkg-deb --extract "$deb" "$work/deb"
    tar --extract --strip-components=1 --file="${archives[0]}" --one-top-level="$work/tar"
    check "the .tar.gz has the program of the .deb" cmp --silent "$program" "$work/tar/pontoon"
    check "the container's folder has the program of the .deb" cmp --silent "$program" "$folder/container/pontoon"
    bytes=$(stat --format=%s "$program")
    check "the program has $bytes bytes, at most $bytes_max" test "$bytes" -le "$bytes_max"
    take_tools_for "$program"
    # A cross compiler links with the libraries of this machine's release.
    ((${#emulator[@]} == 0)) || return 0
    glibc=$(newest_glibc "$program")
    check "the program needs glibc $glibc, at most $glibc_max" dpkg --compare-versions "$glibc" le "$glibc_max"
    libraries=$(objdump -p "$program" |
        awk '$1 == "NEEDED" && $2 !~ /^(ld-linux|lib(c|m|dl|rt|pthread|gcc_s)\.)/ { print $2 }')
    check "libraries besides glibc and libgcc: ${libraries:-none}" test -z "$libraries"
}

# Starts the program of the .tar.gz on a free port, and writes and reads a key.
# shellcheck disable=SC2317 # run by `check`
serves_from_tar() (
    local pontoon=("${emulator[@]}" "$work/tar/pontoon") listen
    cd "$work" || exit
    # The node ends with this shell, which holds its standard input.
    coproc node { exec "${pontoon[@]}" start --until-stdin-closes --listen 127.0.0.1:0 --log-level error; }
    read -r -t 120 _ listen _ <&"${node[0]}" || exit
    [[ $("${pontoon[@]}" shell --addr "127.0.0.1:${listen##*:}" -e 'put a 1' -e 'get a') == $'ok\n"1"' ]] &&
        kill "$!" && wait "$!"
)

# The program is stripped, so the names come from the file beside it.
# shellcheck disable=SC2317 # run by `check`
profile_has_names() (
    local program="$work/tar/pontoon" listen addr process stacks
    mkdir "$work/profile" && cd "$work/profile" || exit
    coproc node { exec "$program" start --until-stdin-closes --listen 127.0.0.1:0 --log-level error; }
    process=$!
    read -r -t 120 _ listen _ <&"${node[0]}" || exit
    addr="127.0.0.1:${listen##*:}"
    "$program" bench raw put --addr "$addr" --duration 3s >/dev/null &
    stacks=$(curl --silent --show-error --fail "$addr/debug/pprof/profile?seconds=2&format=folded")
    wait "$!" && kill "$process" && wait "$process" && [[ $stacks == *pontoon_store::* ]]
)

# shellcheck disable=SC2317 # run by `check`
completes_in_bash() {
    local script="$work/deb/usr/share/bash-completion/completions/pontoon"
    # shellcheck disable=SC2016 # the inner shell expands its variables
    [[ $(bash -c 'source "$0"; COMP_WORDS=(pontoon start --boot) COMP_CWORD=2; _pontoon pontoon --boot start
        echo "${COMPREPLY[*]}"' "$script") == --bootstrap-expect ]]
}

check_share() {
    local share="$work/deb/usr/share" page
    check "the .tar.gz has the docs, man pages and completions of the .deb" \
        diff --recursive --brief --exclude=copyright "$share" "$work/tar/share"
    check "the docs and the chart are there" \
        test -f "$share/doc/pontoon/docs/deploy.md" -a -f "$share/doc/pontoon/ops/helm/pontoon/Chart.yaml"
    check "bash completes a flag" completes_in_bash
    page=$(LC_ALL=C MANWIDTH=200 man --manpath="$share/man" pontoon-ctl-health || true)
    check "man shows pontoon-ctl-health" grep --quiet -e --addr <<<"$page"
}

# shellcheck disable=SC2317 # run by `check`
uses_wheel() {
    need_python_tools "$work/python" "$folder"/pontoon-*.whl --requirement interop/python/requirements.txt &&
        cp python/test_wheel.py "$work/" &&
        env -C "$work" python/bin/python -m pytest --quiet test_wheel.py
}

# Runs inside a root. Prints the milliseconds from the start of apt to the first acknowledged put.
# shellcheck disable=SC2317 # passed to the inner shell as text
install_and_put() {
    local began unit=/lib/systemd/system/pontoon.service user command node
    # As on a system in use, apt has its index, and the root's files are on disk.
    apt-cache gencaches >&2 && sync --file-system / || return
    began=$(date +%s%N)
    apt-get install --yes --no-install-recommends /tmp/pontoon.deb >&2 || return
    user=$(sed -n 's/^User=//p' "$unit")
    read -r -a command < <(sed -n 's/^ExecStart=//p' "$unit")
    setpriv --reuid="$user" --regid="$user" --init-groups "${command[@]}" >&2 &
    node=$!
    until pontoon shell --addr 127.0.0.1:2379 -e 'put hello world' >&2; do
        kill -0 "$node" || return
        sleep 0.02
    done
    printf '%s\n' "$((($(date +%s%N) - began) / 1000000))"
    kill "$node" && wait "$node" && apt-get purge --yes pontoon >&2 && test -f /var/lib/pontoon/PONTOON
}

# Runs inside a root. Prints for each step what the package asks of systemd, and whether the service is enabled then.
# shellcheck disable=SC2317 # passed to the inner shell as text
life_of_service() {
    local link=/etc/systemd/system/multi-user.target.wants/pontoon.service
    mkdir -p /run/systemd/system
    cat >/usr/local/bin/systemctl <<RECORDER
#!/bin/sh
case "\$*" in
*is-enabled*) if [ -L $link ]; then echo enabled; else echo disabled; exit 1; fi ;;
*is-active*) exit 3 ;;
*) for word; do case \$word in *start | stop) printf '%s ' "\$word" ;; esac; done >>/tmp/asked ;;
esac
RECORDER
    chmod +x /usr/local/bin/systemctl
    step() {
        : >/tmp/asked
        dpkg "$@" >&2
        printf '%s%s, ' "$(</tmp/asked)" "$(systemctl is-enabled)"
    }
    step --install /tmp/pontoon.deb
    step --install /tmp/pontoon.deb
    step --remove pontoon
    step --install /tmp/pontoon.deb
    rm "$link"
    step --install /tmp/pontoon.deb
    step --purge pontoon
    printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d
    step --install /tmp/pontoon.deb
}

# Install, upgrade, remove, install; disable and upgrade, purge; install where policy-rc.d forbids a start.
readonly expected_life="start enabled, try-restart enabled, stop enabled, start enabled, \
try-restart disabled, stop disabled, enabled, "

# `check_release RELEASE`
check_release() {
    local root="$work/$1" log="$work/$1.log" mirror ms life
    mirror=$(sed -n '0,/^URIs: /s/^URIs: //p' /etc/apt/sources.list.d/debian.sources 2>/dev/null || true)
    say "creating a root of Debian $1"
    # The mounts of debootstrap end with its namespace.
    unshare --mount debootstrap --variant=minbase "$1" "$root" ${mirror:+"$mirror"} >"$log" 2>&1 ||
        fail "debootstrap $1 failed: $(tail -n 1 "$log")"
    cp "$deb" "$root/tmp/pontoon.deb"
    # shellcheck disable=SC2016 # the inner shell expands its arguments
    if ms=$(timeout --signal=KILL 60 unshare --net --pid --fork --kill-child --mount-proc="$root/proc" \
        sh -c 'ip link set lo up && exec chroot "$1" bash -c "$2"' sh "$root" \
        "$(declare -f install_and_put); install_and_put" 2>"$log"); then
        check "$1: $ms ms from apt install to the first put, at most $first_put_ms_max" \
            test "$ms" -le "$first_put_ms_max"
    else
        tail -n 8 "$log" >&2
        check "$1: install, put, stop, and purge without the data" false
    fi
    life=$(chroot "$root" bash -c "$(declare -f life_of_service); life_of_service" 2>"$log" || true)
    check "$1: the service: $life" test "$life" = "$expected_life"
    rm -rf --one-file-system "$root"
}

debs=("$folder"/pontoon_*.deb)
deb=${debs[0]}
archives=("$folder"/pontoon-*.tar.gz)
[[ -f $deb && -f ${archives[0]} ]] || fail "$folder has no packages: run ./x package"
need_debian_packages binutils curl man-db
check_program
check "the program of the .tar.gz serves${emulator[*]:+ under ${emulator[0]}}" serves_from_tar
check_share
((${#emulator[@]} == 0)) || exit "$failed"
check "a profile names the functions" profile_has_names
check "the wheel is installed, and a client uses its node" uses_wheel
((EUID == 0)) || fail "installing the .deb in a new root needs root"
need_debian_packages debootstrap iproute2
shift
for release in "${@:-$oldest_debian}"; do
    check_release "$release"
done
exit "$failed"

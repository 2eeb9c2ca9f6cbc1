#!/usr/bin/env bash
# Install those of the named programs that are missing, for the Makefile: install-programs.sh git bwrap …
# The system's package manager runs only as root, or through sudo after the user has agreed.
set -euo pipefail

# The package for apt-get, dnf and pacman, if it is not named like its program.
declare -A PACKAGES=(
    [bundle]="ruby-bundler rubygem-bundler ruby-bundler"
    [bwrap]="bubblewrap bubblewrap bubblewrap"
    [cargo]="cargo cargo rust"
    [g++]="g++ gcc-c++ gcc"
    [initdb]="postgresql postgresql-server postgresql"
    [javac]="default-jdk-headless java-latest-openjdk-devel jdk-openjdk"
    [mariadb-install-db]="mariadb-server mariadb-server mariadb"
    [mvn]="maven maven maven"
    [newuidmap]="uidmap shadow-utils shadow"
    [php]="php-cli php-cli php"
    [redis-server]="redis-server redis valkey"
    [ssh-keygen]="openssh-client openssh-clients openssh"
    [venv]="python3-venv python3 python"
)

# Debian lacks these, or has versions that are too old. They go from conda-forge into TOOLS, without root.
declare -A CONDA_PACKAGES=(
    [docker-compose]="docker-compose=5"
    [etcd]="etcd=3.4"
    [gitea]="gitea=1.25"
    [go]="go-nocgo"
    [helm]="kubernetes-helm=4.2"
    [kube-apiserver]="kubernetes-server=1.34"
    [kube-controller-manager]="kubernetes-server=1.34"
    [kubectl]="kubernetes-client=1.34"
    [newest-git]="git"
    [poetry]="poetry=2"
    [pre-commit]="pre-commit=4"
    [uv]="uv"
)

# Print the path of a program from conda-forge within TOOLS. That outlives the clone, so the path has the version.
conda_path() { echo "conda-${CONDA_PACKAGES[$1]/=/-}/bin/${1#newest-}"; }

is_other_version() {
    [ -n "${CONDA_PACKAGES[$1]:-}" ] && [ -L "$TOOLS/$1" ] && ! [ "$TOOLS/$1" -ef "$TOOLS/$(conda_path "$1")" ]
}

has() {
    case $1 in
    venv) "${PYTHON:-python3}" -c 'import venv, ensurepip' ;;
    javac) [[ $(javac -version 2>&1) =~ javac\ ([0-9]+) ]] && ((BASH_REMATCH[1] >= 17)) ;;
    initdb) command -v initdb || compgen -G '/usr/lib/postgresql/*/bin/initdb' ;;
    *) command -v "$1" && ! is_other_version "$1" ;;
    esac >/dev/null 2>&1
}

fail() {
    echo "$*" >&2
    exit 1
}

is_root() { [ "$(id -u)" = 0 ]; }

# bubblewrap is one file that needs no privileges, so it can go into TOOLS, which is on the Makefile's PATH.
unpack_bubblewrap() (
    [ -n "${TOOLS:-}" ] && mkdir -p "$TOOLS" && cd "$TOOLS" && apt-get download bubblewrap &&
        dpkg -x bubblewrap_*.deb unpacked && unpacked/usr/bin/bwrap --version &&
        mv unpacked/usr/bin/bwrap . && rm -r unpacked bubblewrap_*.deb
) >/dev/null 2>&1

# Only the programs are linked: an environment may also have a git and an openssl, which must not hide the system's.
# For the same reason, newest-git is a link to git under another name.
install_from_conda() (
    conda=$(command -v micromamba || command -v mamba || command -v conda) ||
        fail "Missing: $*. Install micromamba, mamba or conda to get them from conda-forge, and run make again."
    echo "Installing from conda-forge into $TOOLS: $*."
    mkdir -p "$TOOLS"
    exec 9>"$TOOLS/.lock"
    flock --wait 1800 9 || fail "Another make is still installing into $TOOLS. Run make again when it has ended."
    for program; do
        path=$(conda_path "$program")
        prefix=$TOOLS/${path%/bin/*}
        if [ ! -e "$prefix/.complete" ]; then
            rm -rf "$prefix" # an interrupted installation
            "$conda" create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
                "${CONDA_PACKAGES[$program]}"
            touch "$prefix/.complete"
        fi
        ln -sf "$path" "$TOOLS/$program"
    done
)

missing=() from_conda=()
for program; do
    if has "$program"; then
        continue
    elif [ -n "${CONDA_PACKAGES[$program]:-}" ]; then
        from_conda+=("$program")
    elif [ "$program" = bwrap ] && ! is_root && unpack_bubblewrap; then
        echo "Unpacked bubblewrap into $TOOLS"
    else
        missing+=("$program")
    fi
done
((${#from_conda[@]} == 0)) || install_from_conda "${from_conda[@]}"
((${#missing[@]})) || exit 0

if has apt-get; then
    column=0 install="apt-get update -q; apt-get install -y -q --no-install-recommends"
elif has dnf; then
    column=1 install="dnf install -y"
elif has pacman; then
    column=2 install="pacman -S --needed --noconfirm"
else
    fail "Missing: ${missing[*]}. Install them with your package manager, and run make again."
fi
for program in "${missing[@]}"; do
    read -ra names <<<"${PACKAGES[$program]:-}"
    install+=" ${names[column]:-$program}"
    if [ "$program" = chromium ] && has apt-get; then
        # It costs the tests less CPU time. A pattern is no error where the package does not exist.
        install+=' "?exact-name(chromium-headless-shell)"'
    fi
done

echo "Missing: ${missing[*]}."
if is_root; then
    DEBIAN_FRONTEND=noninteractive sh -c "$install"
elif [ -t 0 ] && has sudo && read -rp "Run sudo sh -c '$install'? [y/N] " answer && [[ $answer = [yY]* ]]; then
    sudo sh -c "$install"
else
    fail "Nothing was installed. Run this as root, then make again: $install"
fi

for program in "${missing[@]}"; do
    has "$program" || fail "$program is still missing, or too old. CONTRIBUTING.md lists the versions."
done

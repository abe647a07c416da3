# shellcheck shell=bash
# Installation functions shared by setup, lint and the suites.

here=$(cd "${BASH_SOURCE[0]%/*}" && pwd)
root=$(cd "$here/../.." && pwd)
tools=$root/.tools/engines
# Several checkouts can share one installation through a symbolic link.
if [[ -L $tools ]]; then tools=$(realpath "$tools"); fi
python=${PYTHON:-python3}

fail() {
  echo "$*" >&2
  exit 1
}

# once NAME INPUTS COMMAND... runs COMMAND with the empty destination $tools/NAME as
# its last argument, unless it has already succeeded there for the same INPUTS.
once() {
  local folder=$tools/$1 stamp
  stamp=$(sha256sum <<<"$folder $2")
  if [[ -e $folder/stamp && $(<"$folder/stamp") == "$stamp" ]]; then return; fi
  echo "installing ${folder#"$root"/}" >&2
  rm -rf "$folder"
  mkdir -p "$tools"
  "${@:3}" "$folder"
  echo "$stamp" >"$folder/stamp"
}

create_venv() {
  "$python" -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null ||
    fail "$python is not Python 3.11 or later with the venv module: install one, or name it in PYTHON"
  "$python" -m venv "$2"
  "$2/bin/pip" install --quiet --no-deps --no-compile --only-binary :all: -r "$1"
}

# install_python NAME installs requirements/NAME.txt in a virtual environment.
install_python() {
  once "$1" "$(<"$here/requirements/$1.txt")" create_venv "$here/requirements/$1.txt"
}

create_node_modules() {
  type -P npm >/dev/null || fail "npm was not found: install Node.js 20.19 or later"
  mkdir "$2"
  cp "$1"/package{,-lock}.json "$2"
  (cd "$2" && npm ci --loglevel=error --ignore-scripts --no-audit --no-fund >/dev/null)
}

# install_node NAME FOLDER installs the packages of FOLDER/package-lock.json.
install_node() {
  once "$1" "$(<"$2/package-lock.json")" create_node_modules "$2"
}

# unpack_deb PACKAGE FOLDER extracts a Debian package, without the service that installing it would enable.
unpack_deb() {
  mkdir "$2"
  (cd "$2" && apt-get download -qq "$1" && dpkg-deb --extract ./*.deb . && rm ./*.deb)
}

create_go_programs() {
  go build -C "$1" -buildvcs=false -o "$2/bin/" ./...
}

# install_go NAME FOLDER builds the commands of the Go module in FOLDER.
install_go() {
  once "$1" "$(cat "$2"/go.{mod,sum} "$2"/*/*.go)" create_go_programs "$2"
}

create_release() {
  git -C "$root" cat-file -e "$1^{commit}" || fail "this clone lacks commit $1: fetch it, or name a binary in PREVIOUS"
  mkdir -p "$2/source"
  git -C "$root" archive "$1" | tar -x -C "$2/source"
  go build -C "$2/source" -buildvcs=false -o "$2/rhumb" ./cmd/rhumb
  rm -rf "$2/source"
}

# install_release COMMIT builds $tools/release/rhumb from that commit.
install_release() {
  once release "$1" create_release "$1"
}

find_conda() {
  type -P micromamba || type -P mamba || type -P conda
}

# create_conda_environment PACKAGE... FOLDER
create_conda_environment() {
  local conda
  conda=$(find_conda) || fail "cannot install $1: put micromamba, mamba or conda on PATH"
  "$conda" create --yes --quiet --prefix "${*: -1}" --override-channels --channel conda-forge "${@:1:$#-1}" >&2
}

# install_conda NAME PACKAGE... installs packages from conda-forge in $tools/NAME.
install_conda() {
  once "$1" "${*:2}" create_conda_environment "${@:2}"
}

create_program() {
  local found
  if find_conda >/dev/null; then
    create_conda_environment "$2" "$3"
  elif found=$(type -P "$1"); then
    echo "using $found; the pinned version ($2) needs micromamba, mamba or conda" >&2
    mkdir -p "$3/bin"
    ln -s "$found" "$3/bin/$1"
  else
    fail "cannot install $1: put micromamba, mamba or conda on PATH to get $2 from conda-forge, or put $1 itself on PATH"
  fi
}

# install_program PROGRAM PACKAGE provides $tools/PROGRAM/bin/PROGRAM.
install_program() {
  once "$1" "$2" create_program "$1" "$2"
}

create_linter() {
  if find_conda >/dev/null; then
    create_conda_environment "golangci-lint=$1" "$2"
  else
    GOBIN=$2/bin go install "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$1"
  fi
}

# install_linter VERSION provides $tools/golangci-lint/bin/golangci-lint. Without a conda client, it is compiled,
# which takes minutes.
install_linter() {
  once golangci-lint "$1" create_linter "$1"
}

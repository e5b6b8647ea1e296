#!/bin/sh
# Makes a service of the node whose files lie beside this script, as `super-node init` wrote them.
#
#   sudo sh install.sh N               install node N, and start it now and at each boot
#   sudo sh install.sh N --no-start    only install it: on a new machine, before `super-node replace --id N`
#   sudo sh install.sh --check         only check the machine and the program, as `super-node setup` does
#
# It checks everything before it changes anything, and overwrites no file. It is safe to run again.
set -eu

PROGRAM=/usr/local/bin/super-node
ETC=/etc/super-node
DATA=/var/lib/super-node
UNIT=super-node@.service
PATIENCE_S=60
PATH=$PATH:/usr/sbin:/sbin

fail() {
  printf 'install.sh: %s\n' "$1" >&2
  shift
  for line in "$@"; do printf '  %s\n' "$line" >&2; done
  exit 1
}

usage() {
  echo "usage: sudo sh install.sh N [--no-start]     N is the id of this machine's node" >&2
  exit 2
}

# A word as a shell reads it back.
quoted() {
  case $1 in
    *[!A-Za-z0-9_@./-]*) printf "'%s'" "$(printf %s "$1" | sed "s/'/'\\\\''/g")" ;;
    *) printf %s "$1" ;;
  esac
}

has_files() { [ -d "$1" ] && [ -n "$(ls -A "$1")" ]; }

# Calls `$1 FILE PLACE` for each file to install.
for_each_file() {
  "$1" "$UNIT" "/etc/systemd/system/$UNIT"
  for file in config.yaml users.acl secrets certs/*; do
    if [ -f "$file" ]; then "$1" "$file" "$ETC/$file"; fi
  done
}

check_machine() {
  [ "$(id -u)" -eq 0 ] || fail "only root can install a service. Type:" "sudo sh $(quoted "$0") $*"
  [ -d /run/systemd/system ] || fail "systemd does not run on this machine. Start the node by hand:" \
    "cd $(quoted "$folder") && super-node --id $node"
  if systemctl is-active --quiet super-node.service || systemctl is-enabled --quiet super-node.service 2>/dev/null; then
    fail "super-node.service runs a node here already. End it, and run this again:" \
      "sudo systemctl disable --now super-node.service"
  fi
}

check_program() {
  cure="sudo PIPX_HOME=/opt/pipx PIPX_BIN_DIR=/usr/local/bin pipx install --force --pip-args=--force-reinstall --python python3.15 ./super_node-*.whl"
  [ -x "$PROGRAM" ] || fail "$PROGRAM is missing. Install the program for all users:" "$cure"
  python=$(sed -n '1s/^#! *\([^ ]*\).*/\1/p' "$PROGRAM")
  for path in "$(readlink -f "$PROGRAM")" "$python" "$(readlink -f "$python")"; do
    case $path in
      /home/* | /root/* | /tmp/* | /var/tmp/*)
        fail "$PROGRAM needs $path, and the service sees nothing below /home, /root and /tmp." \
          "Install the program for all users, with a Python outside those folders:" "$cure"
        ;;
    esac
  done
}

check_folder() {
  for file in config.yaml "$UNIT"; do
    [ -f "$file" ] || fail "$folder has no $file. Run the install.sh in a folder that \`super-node init\` wrote."
  done
  [ ! -f "certs/node-$node.key" ] || return 0
  for key in certs/node-*.key; do
    [ -f "$key" ] || continue
    other=${key#certs/node-}
    other=${other%.key}
    fail "$folder is the folder of node $other, not of node $node. Copy machine-$node here, or type:" \
      "sudo sh $(quoted "$0") $other"
  done
}

# A node that began empty beside its own data would have forgotten its votes.
check_data() {
  for place in "$folder/data" "$ETC/data"; do
    old=$place/node-$node
    if has_files "$old" && [ "$(readlink -f "$place")" != "$(readlink -f "$DATA")" ]; then
      [ ! -e "$DATA/node-$node" ] || fail "node $node has data in $old and in $DATA/node-$node." \
        "Keep the one that ran last as $DATA/node-$node, move the other away, and run this again."
      fail "node $node was run by hand, and has data in $old. Stop it, move the data, and run this again:" \
        "sudo mkdir -p $DATA && sudo mv $(quoted "$old") $DATA/"
    fi
  done
  if [ -L "$ETC/data" ] || has_files "$ETC/data" || [ -f "$ETC/data" ]; then
    [ "$(readlink -f "$ETC/data")" = "$(readlink -f "$DATA")" ] ||
      fail "$ETC/data has to lead to $DATA, where the service can write. Move it away, and run this again."
  fi
}

check_same() {
  if [ -e "$2" ] && ! cmp -s "$1" "$2"; then
    printf '%s differs from %s\n' "$2" "$folder/$1" >&2
    differs=yes
  fi
}

# The node reads its files but cannot change them. Only root reads what logs an operator in.
copy() {
  [ ! -e "$2" ] || return 0
  case $1 in
    "$UNIT" | certs/ca.pem) install -m 644 "$1" "$2.partial" ;;
    secrets | certs/ca.key | certs/client-*.key | certs/*.p12) install -m 600 "$1" "$2.partial" ;;
    *) install -m 640 -g super-node "$1" "$2.partial" ;;
  esac
  # After an interruption, half a file would look like the operator's own version.
  sync "$2.partial"
  mv "$2.partial" "$2"
}

install_files() {
  id super-node >/dev/null 2>&1 ||
    useradd --system --user-group --home-dir "$DATA" --no-create-home --shell /usr/sbin/nologin super-node
  runuser -u super-node -- "$PROGRAM" --version >/dev/null ||
    fail "the user super-node cannot run $PROGRAM. Let all users read $(readlink -f "$PROGRAM") and its environment."
  for directory in "$ETC" "$ETC/certs"; do
    [ -d "$directory" ] || install -d -m 755 "$directory"
  done
  [ -d "$DATA" ] || install -d -m 700 -o super-node -g super-node "$DATA"
  if [ ! -L "$ETC/data" ]; then
    [ ! -d "$ETC/data" ] || rmdir "$ETC/data"
    ln -s "$DATA" "$ETC/data"
  fi
  for_each_file copy
  systemctl daemon-reload
}

# A node that boots with a wrong clock can close pay periods for good. The unit's wait-for-clock delays the node only if
# a wait service is enabled. A single node may then wait for ever, so it requires a time service that is seen to work.
wait_for_clock_at_boot() {
  [ "$(timedatectl show --value --property NTPSynchronized 2>/dev/null)" = yes ] || return 0
  for pair in systemd-timesyncd:systemd-time-wait-sync chronyd:chrony-wait ntpsec:ntpsec-wait; do
    if systemctl is-active --quiet "${pair%:*}.service" && systemctl cat "${pair#*:}.service" >/dev/null 2>&1; then
      systemctl enable --quiet "${pair#*:}.service"
    fi
  done
}

property() { systemctl show --value --property "$1" "$service"; }

# Whether the node listens on its three ports: 0A is the state LISTEN.
listens() {
  pid=$(property MainPID)
  ports=$(cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | awk '$4 == "0A" { print "socket:[" $10 "]" }')
  [ -n "$ports" ] && [ "$(readlink "/proc/$pid/fd/"* | grep -cxF "$ports")" -ge 3 ]
}

fail_with_log() {
  journalctl --sync || true
  journalctl --unit "$service" --since "@$began" --lines 20 --output cat --no-pager >&2
  fail "$@"
}

start() {
  began=$(date +%s)
  again="Put right what its log above says; its files are in $ETC now. Then: sudo systemctl restart $service"
  systemctl enable --quiet "$service"
  systemctl start "$service" || fail_with_log "node $node did not start." "$again"
  until listens; do
    [ "$(property SubState)" = running ] || fail_with_log "node $node did not start." "$again"
    [ $(($(date +%s) - began)) -lt "$PATIENCE_S" ] ||
      fail_with_log "node $node runs, but does not listen after $PATIENCE_S s. Follow its log:" "sudo journalctl -fu $service"
    sleep 0.2
  done
}

if [ "$*" = --check ]; then
  folder=.
  node=N
  check_machine "$@"
  check_program
  exit
fi

node=
starts=yes
for word in "$@"; do
  case $word in
    --no-start) starts= ;;
    '' | 0* | *[!0-9]*) usage ;;
    *) if [ -z "$node" ]; then node=$word; else usage; fi ;;
  esac
done
[ -n "$node" ] || usage
service=super-node@$node
folder=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd -P)

check_machine "$@"
cd "$folder"
check_folder
check_program
check_data
differs=
for_each_file check_same
[ -z "$differs" ] || fail "nothing was changed. Of each pair, copy the right file over the other with cp, and run this again."
install_files
wait_for_clock_at_boot

if [ -n "$starts" ]; then
  start
  echo "Node $node runs as the service $service, and starts with this machine."
  echo "  the cluster:  cd $ETC && sudo super-node status"
  echo "  its log:      sudo journalctl -fu $service"
else
  echo "Node $node is installed, and was not started. If it takes the place of a lost node, type:"
  echo "  cd $ETC && sudo super-node replace --id $node"
  echo "Start it, now and at each boot:"
  echo "  sudo systemctl enable --now $service"
fi
has_files data || [ "$folder" = "$ETC" ] || echo "The node does not use $folder, which holds keys: remove it."

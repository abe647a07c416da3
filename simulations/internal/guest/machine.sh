# shellcheck shell=bash
# The guest, and the servers beside it.

host=192.0.2.254
guest=192.0.2.10
disk=$tools/guest-disk

# start NAME COMMAND... runs a server beside the guest.
start() {
  "${@:2}" >>"$logs/$1.log" 2>&1 </dev/null &
  echo $! >"$1.pid"
  disown
}

kill_server() {
  kill -KILL "$(<"$1.pid")"
  rm "$1.pid"
}

# await COMMAND... repeats a command until it succeeds. With a kubelet, a second of the guest can take over ten outside.
await() {
  local deadline=$((SECONDS + 600))
  until "$@"; do
    ((SECONDS < deadline)) || fail "timed out: $*"
    sleep 1
  done
}

# in_guest COMMAND... runs a command as an ordinary account that may use sudo.
in_guest() {
  ssh -q -F /dev/null -i "$disk/id" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o ConnectTimeout=100 \
    -o ControlMaster=auto -o ControlPath="$HOME/ssh.sock" -o ControlPersist=yes admin@$guest "$@"
}

hang_up() {
  ssh -q -F /dev/null -O exit -o ControlPath="$HOME/ssh.sock" guest || true
}

create_machine() {
  ip link set lo up
  ip tuntap add tap0 mode tap
  ip address add $host/24 dev tap0
  ip link set tap0 up
  cp --sparse=always "$disk/disk.img" .
  boot
}

boot() {
  local options=(
    root=/dev/vda rw console=ttyS0 net.ifnames=0 systemd.default_timeout_start_sec=600 systemd.show_status=1 quiet
    # These speed up the emulation.
    mitigations=off nokaslr norandmaps cryptomgr.notests no_timer_check tsc=reliable nowatchdog pci=noacpi audit=0
    lsm=capability init_on_alloc=0
    "initcall_blacklist=ftrace_check_for_weak_functions,trace_eval_init,tracer_init_tracefs,init_kprobe_trace"
  )
  # With -icount, a busy guest counts time in instructions, so a starved emulator causes no timeouts inside it.
  start qemu qemu-system-x86_64 -accel tcg,tb-size=1024 -icount shift=1 -cpu Westmere -smp 1 -m 4G -nodefaults -no-reboot \
    -display none -serial "file:$logs/console.log" -device virtio-rng-pci \
    -kernel "$disk/kernel" -initrd "$disk/initrd" -append "${options[*]}" \
    -drive file=disk.img,format=raw,if=virtio,cache=unsafe \
    -netdev tap,id=n,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=n,romfile=
  await in_guest true
}

# boot_again waits until the emulator has exited, and starts another.
boot_again() {
  await test ! -d "/proc/$(<qemu.pid)"
  hang_up
  boot
}

# cut_power loses the guest's page cache, and keeps what has reached its disk.
cut_power() {
  kill -KILL "$(<qemu.pid)"
}

# set_clock makes new certificates valid in the guest, whose clock falls behind while it is busy.
set_clock() {
  in_guest sudo date --set "@$((EPOCHSECONDS + 2))"
}

# create_certificate NAME ADDRESSES writes a self-signed NAME.crt and NAME.key.
create_certificate() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$1.key" -out "$1.crt" \
    -subj "/CN=$1" -addext "subjectAltName=$2"
}

# shellcheck shell=bash
# The steps in which a gateway under systemd crashes, freezes, stops or starves. $unit names its service.

property() {
  in_guest systemctl show --property "$1" --value "$unit"
}

signal() {
  in_guest sudo systemctl kill --kill-whom main --signal "$1" "$unit"
}

is_replaced() {
  local now
  now=$(property MainPID)
  [[ $now != 0 && $now != "$1" ]]
}

# is_refused takes at most a second. It makes no TLS handshake, because ten a second saturate the emulator.
is_refused() {
  [[ $(timeout 1 bash -c ": <>/dev/tcp/$guest/${url%%:*}" 2>&1) == *refused* ]]
}

# without_refusal COMMAND... connects five times a second while a command runs, and until the gateway serves again.
without_refusal() {
  local knocker
  truncate --size 0 knocking refusals
  while [[ -e knocking ]]; do
    if is_refused; then echo >>refusals; fi &
    sleep 0.2
  done &
  knocker=$!
  "$@"
  await is_ready
  rm knocking
  wait $knocker
  [[ ! -s refusals ]] || fail "$(wc -l <refusals) connections were refused during: $*"
  is_whole "$(stream 2)" || fail "a request failed after: $*"
}

crash() {
  local old
  old=$(property MainPID)
  signal KILL
  await is_replaced "$old"
}

# last_pause prints the whole seconds for which the unit has delayed its last restart.
last_pause() {
  echo $((($(property InactiveEnterTimestampMonotonic) - $(property ActiveExitTimestampMonotonic)) / 1000000))
}

has_restarted() {
  (($(property NRestarts) >= $1))
}

# stay_down FILE breaks a configuration file for several starts after a crash.
stay_down() {
  local before
  before=$(property NRestarts)
  in_guest "sudo cp $1 intact && echo 'nonsense: 1' | sudo tee -a $1"
  signal KILL
  await has_restarted $((before + 3))
  if timeout 2 bash -c "for _ in 1 2 3; do : <>/dev/tcp/$guest/443 || exit 0; done"; then fail "a TCP check did not time out"; fi
  in_guest "sudo cp intact $1"
}

step_crash() {
  start_gateway "$release"
  without_refusal crash
  in_guest sudo rhumb restart
  await has_one_process
  without_refusal crash

  in_guest sudo sed -i "s/:80/$guest:80/" /etc/rhumb/serve.yaml # the stored socket is in the way of this one
  crash
  await is_ready

  start_member
  without_refusal crash
  (($(last_pause) < 3)) || fail "the first crash delayed the restart by $(last_pause) s"
  without_refusal crash
  (($(last_pause) >= 3)) || fail "the second crash did not delay the restart"
  without_refusal stay_down /var/lib/rhumb/member/agent.yaml
  echo "no connection was refused"
}

# expect_end_of_freeze PID SECONDS stops a process, which must be gone after that time by the guest's clock.
expect_end_of_freeze() {
  local seconds
  # shellcheck disable=SC2016 # the guest expands these variables
  seconds=$(in_guest "pid=$1"'; sudo kill -STOP $pid; SECONDS=0
    while [[ -d /proc/$pid ]] && ((SECONDS < 400)); do sleep 0.2; done; echo $SECONDS')
  ((seconds <= $2)) || fail "a frozen process lasted $seconds s"
  echo "a frozen process lasted $seconds s"
}

freeze() {
  expect_end_of_freeze "$(property MainPID)" 12
}

step_freeze() {
  start_gateway "$release"
  in_guest sudo rhumb restart
  await has_one_process
  expect_no_restart in_guest sleep 15
  without_refusal freeze
  start_member
  without_refusal freeze
}

# expect_no_restart COMMAND...
expect_no_restart() {
  local old
  old=$(property MainPID)
  "$@"
  [[ $(property MainPID) == "$old" ]] || fail "the gateway was restarted during: $*"
}

stop_until_refused() {
  in_guest sudo systemctl stop --no-block "$unit"
  await is_refused
  [[ $(property ActiveState) == deactivating ]] || fail "the port was released only after the last request"
}

step_stop() {
  start_gateway "$release"
  without_refusal crash # the next process has its socket from systemd
  during_stream stop_until_refused
  start_member
  tokens=240 during_stream stop_until_refused # a member lingers first
  in_guest sudo systemctl start "$unit"
  in_guest "echo 'nonsense: 1' | sudo tee -a /var/lib/rhumb/member/agent.yaml"
  signal KILL
  in_guest "sleep 3 && sudo systemctl stop $unit"
  is_refused || fail "the port is still open after the stop of a service that could not start"
  echo "the port was released while a stream finished"
}

# burn_cpu SECONDS runs four busy loops. The emulator runs these faster than a shell's.
burn_cpu() {
  in_guest "for _ in 1 2 3 4; do timeout $1 md5sum /dev/zero & done; wait"
}

step_starvation() {
  start_member
  start_load
  expect_no_restart burn_cpu 600
  stop_load
  expect_no_failure
  echo "beside four busy loops for ten minutes, one process served $(count_served) requests"
}

# The previous release may feed no watchdog, and may ignore the sockets that systemd keeps.
step_downgrade() {
  start_gateway "$release"
  install_package "$previous"
  in_guest sudo rhumb restart
  expect_no_restart in_guest sleep 15
  in_guest sudo systemctl restart "$unit"
  install_package "$release"
  expect_no_restart in_guest sleep 15
  await is_ready
  echo "the previous release ran undisturbed after and before this one"
}

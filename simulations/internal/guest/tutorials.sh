# shellcheck shell=bash
# The steps that follow the tutorials to a service. The first two run before any package is installed, and leave nothing.

install_binary() {
  in_guest 'cat >rhumb && sudo install rhumb /usr/local/bin/' <rhumb
  : >served
}

remove_binary() {
  in_guest 'sudo rm -rf rhumb serve.* fleet second.* saved.zip .local ~root/.local /usr/local/bin/rhumb /etc/rhumb'
}

expect_answer() {
  is_whole "$(stream 2)" || fail "a request failed $1"
  echo >>served
}

# expect_failed_install UNIT makes the unit fail once.
expect_failed_install() {
  local folder=/etc/systemd/system/$1.service.d
  in_guest "sudo mkdir $folder && sudo tee $folder/fail.conf" <<<$'[Service]\nExecStartPost=/bin/false'
  if in_guest sudo rhumb service install; then fail "the installation of a failing unit succeeded"; fi
  in_guest sudo rm -r "$folder"
  await is_ready
  expect_answer "after a failed installation"
}

expect_same_after_reboot() {
  expect_answer "right after the installation"
  in_guest sudo systemctl start --no-block reboot.target
  boot_again
  set_clock
  await is_ready
  expect_answer "after the reboot"
  if is_whole "$(key=wrong stream 2)"; then fail "a wrong key was accepted"; fi
  await has_exact_bill in_guest sudo rhumb
}

has_exact_bill() {
  (expect_exact_bill "$@")
}

# start_serve starts the gateway in the background, as an ordinary user.
start_serve() {
  in_guest "rhumb serve --backend http://$host:9000 --listen :8400 >>serve.log 2>&1 & echo \$! >serve.pid"
  await is_ready
}

step_tutorial_one_machine() {
  install_binary
  url=http://$guest:8400
  key=$(in_guest rhumb keys create alice --tokens-per-day 5M)
  start_serve
  expect_answer "before the installation"
  expect_failed_install rhumb-serve
  in_guest sudo rhumb service install
  expect_same_after_reboot
  in_guest 'sudo rhumb service install && sudo rhumb status && sudo rhumb keys create bob >/dev/null && sudo rhumb backup saved.zip'
  if in_guest rhumb keys create carol; then fail "a key was created without the right to"; fi

  in_guest sudo rhumb service uninstall
  start_serve
  expect_answer "after the removal"
  await has_exact_bill in_guest rhumb
  in_guest 'xargs kill <serve.pid && pidwait --pidfile serve.pid || true'
  remove_binary
  echo "the key and the bill of $(count_served) requests lasted through a failure, a reboot and the removal"
}

# join_by ARGUMENTS... runs a command of rhumb that invites the guest, and joins.
join_by() {
  : >invitations
  in_guest sudo rhumb "$@" >invitations 2>&1 &
  await grep -q 'rhumb join .*@' invitations
  in_guest "sudo $(grep -om 1 'rhumb join [^ ]*@[^ ]*' invitations) --backend http://$host:9000"
  wait $!
}

found_fleet() {
  set_clock
  join_by init --zone "$zone" --invite --region "us-east,location=aws/us-east-1,address=$guest" --director ns1,region=us-east
}

step_tutorial_fleet() {
  install_binary
  found_fleet
  in_guest sudo rhumb service install
  url=https://$guest
  key=$(in_guest sudo rhumb keys create alice --tokens-per-day 5M)
  in_guest 'sudo rhumb status && sudo rhumb keys revoke default && sudo rhumb keygen operator second && cd / && sudo rhumb backup ~/saved.zip'
  join_by invite us-east
  in_guest 'sudo find /var/lib/rhumb ! -user rhumb | { ! grep .; }'
  [[ $(in_guest sudo ls /var/lib/rhumb/changes | wc -l) == 1 ]] || fail "the join and the agent use different files for changes"
  expect_same_after_reboot
  in_guest sudo rhumb service uninstall
  in_guest 'sudo test -f ~root/.local/state/rhumb/member/usage.jsonl'
  remove_binary
  echo "the key and the bill of $(count_served) requests lasted through a second join and a reboot"
}

step_growth() {
  start_gateway "$release"
  expect_answer "before the growth"
  found_fleet
  expect_failed_install rhumb
  in_guest sudo rhumb service install
  url=https://$guest
  expect_same_after_reboot
  if in_guest systemctl is-active rhumb-serve; then fail "the gateway's unit still runs"; fi
  in_guest 'sudo rhumb service uninstall && test -f /usr/bin/rhumb'
  echo "the member has the gateway's key, and its bill of $(count_served) requests"
}

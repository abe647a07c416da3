# shellcheck shell=bash
# The steps that test the Debian package under systemd. Each starts with an empty state directory.

zone=inference.example.com

# install_package FOLDER installs the package of a release, unless the guest has it.
install_package() {
  if [[ -e installed && $(<installed) == "$1" ]]; then return; fi
  cat "$1"/rhumb_*_amd64.deb | in_guest 'cat >rhumb.deb && sudo dpkg --force-confold --install rhumb.deb'
  echo "$1" >installed
}

remove_services() {
  if [[ ! -e installed ]]; then return; fi
  in_guest 'sudo systemctl disable --now rhumb rhumb-serve &&
    sudo sh -c "rm -rf fleet ~/.local/state/rhumb /var/lib/rhumb/*"'
}

# start_gateway FOLDER starts the package's unit by hand, which works with every release.
start_gateway() {
  remove_services
  install_package "$1"
  in_guest sudo tee /etc/rhumb/serve.yaml <<<"agent: {listen: [':80'], backends: ['http://$host:9000']}"
  in_guest sudo systemctl enable --now rhumb-serve
  unit=rhumb-serve url=http://$guest
  key=$(in_guest sudo rhumb keys create alice)
  : >served
  await is_ready
}

step_install() {
  start_gateway "$release"
  is_whole "$(stream 2)" || fail "the first request failed"
  if is_whole "$(key=wrong stream 2)"; then fail "a wrong key was accepted"; fi

  create_certificate tls "IP:$guest"
  set_clock
  echo "agent: {backends: ['http://$host:9000'], tls: {cert_file: tls.crt, key_file: tls.key}}" >tls.yaml
  tar -c tls.{crt,key,yaml} | in_guest sudo tar -x -C /etc/rhumb
  if in_guest sudo rhumb check config /etc/rhumb/tls.yaml; then fail "the check passed a key that only root can read"; fi
  in_guest 'sudo chown rhumb /etc/rhumb/tls.key && sudo rhumb check config /etc/rhumb/tls.yaml'
  echo "the service requires a key, and is checked with its own rights"
}

has_one_process() {
  [[ $(in_guest pgrep --count --exact rhumb) == 1 ]]
}

stop_after_restart() {
  await has_one_process
  during_stream in_guest sudo systemctl stop rhumb-serve
  expect_exact_bill in_guest sudo rhumb
}

step_upgrade() {
  start_gateway "$previous"
  start_load
  install_package "$release"
  in_guest sudo rhumb restart
  await has_one_process
  stop_load
  expect_no_failure
  stop_after_restart
}

step_restart_and_stop() {
  start_gateway "$release"
  during_stream in_guest sudo rhumb restart
  stop_after_restart
}

step_reboot() {
  start_gateway "$release"
  start_load
  during_stream in_guest sudo systemctl start --no-block reboot.target
  boot_again
  await has_served $(($(count_served) + 5))
  stop_load
  expect_exact_bill in_guest sudo rhumb
}

step_power_cut() {
  local durable billed
  start_gateway "$release"
  in_guest sync
  start_load
  durable=$(count_served)
  in_guest sleep 2
  cut_power
  rm loading
  kill "${clients[@]}"
  boot_again
  await is_ready
  billed=$(count_billed in_guest sudo rhumb usage)
  ((billed >= durable)) || fail "$durable requests had ended 2 s before the cut, but $billed were billed"
  echo "$billed of $(count_served) requests were billed; $durable had ended 2 s before the cut"
}

# start_member FLAG... makes the guest a fleet of one machine.
start_member() {
  remove_services
  install_package "$release"
  : >invitations
  in_guest sudo rhumb init --zone $zone --invite --region "us-east,location=aws/us-east-1,address=$guest" \
    --director ns1,region=us-east "$@" >invitations 2>&1 &
  await grep -q 'rhumb join .*@' invitations
  in_guest "cd / && sudo -u rhumb RHUMB_HOME=/var/lib/rhumb $(grep -om 1 'rhumb join [^ ]*@[^ ]*' invitations) --backend http://$host:9000"
  wait $!
  unit=rhumb url=https://$guest
  key=$(in_guest sudo cat fleet/keys/api.token)
  set_clock
  in_guest sudo systemctl enable --now rhumb
  await is_ready
}

served_serial() {
  openssl s_client -connect "$guest:443" -servername $zone </dev/null 2>/dev/null |
    openssl x509 -noout -issuer -serial | paste -s | grep Pebble
}

has_replaced() {
  local serial
  sleep 5
  set_clock # Pebble names the time of the renewal
  serial=$(served_serial) && [[ $serial != "$1" ]]
}

step_certificate() {
  local first renewed restored
  install_package "$release"
  create_certificate pebble "IP:$host"
  in_guest 'sudo tee /etc/rhumb/pebble.crt && echo SSL_CERT_FILE=/etc/rhumb/pebble.crt | sudo tee /etc/rhumb/rhumb.env' <pebble.crt
  jq -n --arg address "$host:14000" '{pebble: {listenAddress: $address, certificate: "pebble.crt", privateKey: "pebble.key",
    profiles: {default: {description: "short", validityPeriod: 60}}}}' >pebble.json
  start pebble env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 "$tools/pebble/pebble" -config pebble.json -dnsserver "$guest:53"
  start_member --acme "https://$host:14000/dir"
  first=$(await served_serial)
  await has_replaced "$first"
  kill_server pebble
  in_guest sleep 1 # for a certificate that has just arrived
  renewed=$(served_serial)
  in_guest sudo systemctl restart rhumb
  restored=$(await served_serial)
  [[ $restored == "$renewed" ]] || fail "after a restart, the gateway serves $restored in place of $renewed"
  echo "the renewed certificate survived a restart"
}

step_gossip_key() {
  local before after checksum="sudo sha256sum /var/lib/rhumb/member/gossip.key"
  start_member
  before=$(in_guest "$checksum")
  start_load
  in_guest sudo rhumb gossip key rotate --wait 30s
  stop_load
  expect_no_failure
  after=$(in_guest "$checksum")
  [[ $after != "$before" ]] || fail "the member has not saved the new key"
  in_guest sudo grep -x established /var/lib/rhumb/member/fleet.stage
  echo "the member has saved the new key, and $(count_served) requests were served meanwhile"
}

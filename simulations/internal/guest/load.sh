# shellcheck shell=bash
# Clients of the gateway at $url, with the API key $key. They never retry. The engine makes four tokens a second.

# stream TOKENS
stream() {
  curl --silent --show-error --no-buffer --insecure --max-time 180 "$url/v1/completions" -H "Authorization: Bearer $key" \
    -d "{\"model\": \"llama\", \"prompt\": \"Hi\", \"max_tokens\": $1, \"stream\": true}"
}

is_whole() {
  [[ $1 == *'[DONE]'* && $1 != *'"error"'* ]]
}

is_ready() {
  curl --silent --fail --insecure --max-time 10 "$url/v2/health/ready" -H "Authorization: Bearer $key"
}

run_client() {
  local response
  while [[ -e loading ]]; do
    if response=$(stream "$1" 2>&1) && is_whole "$response"; then
      echo >>served
    else
      tail -n 2 <<<"$response" >>failures
      sleep 1
    fi
  done
}

count_served() {
  wc -l <served
}

has_served() {
  (($(count_served) >= $1))
}

start_load() {
  local tokens
  truncate --size 0 loading served failures
  clients=()
  for tokens in 8 24; do # more would saturate the emulator
    run_client $tokens &
    clients+=($!)
  done
  await has_served 5
}

stop_load() {
  rm loading
  wait "${clients[@]}"
}

expect_no_failure() {
  [[ ! -s failures ]] || fail "requests failed: $(sort -u failures | tr '\n' ' ')"
}

# during_stream COMMAND... runs a command during a stream of 20 s, or of $tokens tokens, which must finish.
during_stream() {
  : >response
  stream "${tokens:-80}" >response &
  local client=$!
  await test -s response
  "$@"
  if ! wait $client || ! is_whole "$(<response)"; then fail "a stream of ${tokens:-80} tokens ended after $(grep -c ^data: response)"; fi
  echo >>served
}

# count_billed COMMAND... prints the number of requests in the report of a rhumb usage command.
count_billed() {
  "$@" --since 1d -o json | jq '[.rows[]?.requests] | add // 0'
}

# expect_exact_bill RHUMB...
expect_exact_bill() {
  local billed
  billed=$(count_billed "$@" usage --strict)
  ((billed == $(count_served))) || fail "$(count_served) requests were served, but $billed billed"
  echo "requests served and billed: $billed"
}

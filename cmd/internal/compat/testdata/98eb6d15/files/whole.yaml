# A parser fixture with every key and every kind of fault. It is not a realistic scenario.
name: whole
about: >
  What it teaches.
rival: What a rival does.
seed: 18446744073709551615
for: 90s
warm: 10s
world:
  regions:
    - name: eu
      at: aws/eu-west-1
      models:
        - {name: llama, pods: 3, slots: 8, gpu: h100-8b, balance: hash}
        - {name: mistral, pods: 2}
      agents: 2
      autoscale: {min: 2, max: 9, target: 65%, start: 20s, stabilise: 1m}
      drained: false
    - {name: us, at: "39.04,-77.49", drained: true}
  directors:
    - {name: ns1, at: eu}
    - {name: ns2, at: gcp/us-east4}
  ttl: 30s
  network: {matrix: rtt.csv, jitter: 12ms, loss: 0.01}
  resume: false
  forward: false
clients:
  places:
    - {at: IE, weight: 3}
    - {at: us}
  prefixes: 1000
  resolvers:
    - {share: 0.5, clients: 10, ecs: true, at: DE, cap: 1m, floor: 5s, prefetch: true, stale: 1h}
    - {kind: prefetching, share: 50%, clients: 0}
  sdk: {by: route, reuse: 30s, retries: 2, backoff: 100ms, connect: 1s, first: 10s, fallback: true}
load:
  - model: llama
    fill: 1.2
    shape: diurnal
    peak: 2
    day: 80s
    prompt: {median: 400, sigma: 0.5}
    answer: {median: 100}
    shared: {prompts: 20, tokens: 1500, turns: 3}
    streams: 0.9
  - {model: mistral, rate: 2.5, shape: trace, trace: trace.csv}
timeline:
  - {at: 31s, do: lose-region, region: us, for: 20s}
  - {at: 0s, do: hide-region, region: us}
  - {at: 1s, do: crash, region: eu, model: llama, pods: 2, for: 3s}
  - {at: 1s, do: crash-loop, region: eu, every: 7s}
  - {at: 1s, do: hang, region: eu, pods: 5}
  - {at: 1s, do: slow, region: eu, by: 3.5}
  - {at: 1s, do: fail, region: eu, share: 1}
  - {at: 1s, do: preempt, region: eu, grace: 5s}
  - {at: 1s, do: rollout, region: eu, every: 5s}
  - {at: 1s, do: drain, region: eu}
  - {at: 1s, do: weight, region: eu, share: 50%}
  - {at: 1s, do: freeze, for: 1s}
  - {at: 1s, do: scale, region: eu, model: llama, to: 0}
  - {at: 1s, do: surge, by: 3, near: FR, model: llama}
  - {at: 1s, do: partition, director: ns1, to: us}
  - {at: 1s, do: silence, region: eu}
  - {at: 1s, do: weather, loss: 10%, delay: 100ms, region: eu}
  - {at: 1s, do: lose-director, director: ns2}
  - {at: 1s, do: lose-resolver, resolver: 1}
  - {at: 1s, do: skew, director: ns1, shift: -1h}
  - {at: 1s, do: poison-rtt, region: eu, by: 0.1}
  - {at: 1s, do: lie, region: eu, by: 10}
  - {at: 1s, do: bad-config, director: ns1}
  - {at: 1s, do: late, director: ns1, delay: 5s}
  - {at: 1s, do: upgrade, region: eu, every: 2s}
  - {at: 1s, do: stall, region: eu, pods: 1, for: 5s}
  - {at: 1s, do: invalid, region: eu, every: 100ms, for: 5s}
  - {at: 1s, do: fatal, region: eu}
  - {at: 1s, do: link, region: eu, to: us, mbit: 20, loss: 1%, for: 5s}
want:
  - from: 33s
    to: 60s
    region: us
    ttft_p50: <200ms
    ttft_p99: <= 1.5s
    errors: 0
    error_share: <=1%
    cut_streams: <=3
    overshoot: <110%
    recovered_within: <1m30s
    served: ">=0.3"
    turns: <=1
    repeated: <=1.1
  - errors: 0
awaits: something

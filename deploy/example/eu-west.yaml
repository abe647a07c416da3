# The agent of eu-west (Ireland), one of three regions in a single-machine fleet.
# Paths are relative to this file.
admin:
  listen: 127.0.2.1:8088

gossip:
  bind: 127.0.2.1:7946
  label: example
  seeds: ["127.0.0.1:7946", "127.0.0.2:7946"]   # the two directors
  key_file: gossip.key

fleet:
  ca_file: fleet.pem
  cert_file: eu-west.pem
  key_file: eu-west.key

# Trust X-Forwarded-For from loopback, so that remote clients can be simulated.
trusted_proxies: [127.0.0.0/8, "::1/128"]

agent:
  name: agent-1
  region: eu-west
  location: {lat: 53.35, lon: -6.26}
  endpoints:
    - {url: "http://127.0.2.1:8080", addresses: [127.0.2.1]}
  # With Triton's vLLM backend, streams resume only if config.pbtxt names the weights in a
  # "model" parameter, or with "resume: on". See "Weights" in docs/engines.md.
  models:
    - {name: llama}
    - {name: mistral}
  discovery:
    - type: static
      pods:
        - {name: eu-west-0, http: "127.0.2.11:8000", grpc: "127.0.2.11:8001", metrics: "127.0.2.11:8002", openai: "127.0.2.11:9000"}
        - {name: eu-west-1, http: "127.0.2.12:8000", grpc: "127.0.2.12:8001", metrics: "127.0.2.12:8002", openai: "127.0.2.12:9000"}
        - {name: eu-west-2, http: "127.0.2.13:8000", grpc: "127.0.2.13:8001", metrics: "127.0.2.13:8002", openai: "127.0.2.13:9000"}
  listen: ["127.0.2.1:8080"]
  usage: {file: eu-west.jsonl}
  # Without this, a gateway that has no keys refuses requests with X-Forwarded-For. It listens only on loopback.
  auth: {mode: none}
  # Local clients do not cache DNS answers for long, so shutdown can be quick.
  linger: 1s
  limits:
    drain_timeout: 30s

log: {level: debug, format: json}
admin: {listen: "127.0.0.1:8089", token_file: admin.token}
gossip: {bind: "192.0.2.1:7946", advertise: "192.0.2.1:7947", seeds: ["192.0.2.53:7946"], key_file: gossip.key, label: compat, allow: [192.0.2.0/24]}
fleet: {ca_file: fleet.pem, cert_file: eu.pem, key_file: eu.key, revoked_file: revoked.pem}
trusted_proxies: [10.0.0.0/8]
prefer_http2: true
agent:
  name: a
  region: eu
  location: aws/eu-west-1
  listen: ["192.0.2.1:8443"]
  tls: {cert_file: tls.pem, key_file: tls.key}
  endpoints: [{url: "https://gateway.test:8443", addresses: [192.0.2.1]}]
  models: [{name: llama, host: chat, slots: 8, profile: vllm, queue_wait: 7s}]
  discovery:
    - {type: static, pods: [{name: p, http: "192.0.2.10:8000", grpc: "192.0.2.10:8001", openai: "192.0.2.10:9000", slots: 2}]}
    - {type: file, file: pods.yaml}
    - {type: dns, name: pods.example.test, http_port: 8000, models: [llama]}
  only_models: [llama, embed]
  learn_slots: false
  linger: 40s
  limits: {body: 3MiB, queue: 77, total_timeout: 20m}
  auth: {mode: keys, keys_file: keys.yaml, pepper_file: pepper, share_caches: true, share_sequences: true}
  usage: {file: off}

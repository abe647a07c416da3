# An agent: one per region and cluster. It finds the inference pods, probes them,
# proxies to them and tells the directors how they do.
#
#   rhumb check config deploy/agent.yaml --skip-files
#   rhumb agent --config agent.yaml
#
# Any single value can also come from the environment (RHUMB_AGENT_NAME for
# agent.name; lists with commas between the items) or from --set agent.name=a1.
# Relative paths start from this file's folder. Values that are commented out
# are the defaults, unless marked "for example".

log:
  # level: info          # debug, info, warn, error
  format: json           # text or json

# The agent's own API, /metrics and /healthz. Beyond loopback it needs a token
# and TLS.
admin:
  # listen: 127.0.0.1:8088
  # token_file: admin.token        (for example)
  # tls:                           (for example)
  #   cert_file: admin.pem
  #   key_file: admin.key

gossip:
  # bind: 0.0.0.0:7946   # UDP and TCP
  # What others connect to: this machine's address, unless bind names it.
  advertise: 192.0.2.10:7946
  # label: rhumb         # keeps fleets apart that share a network
  # Some members to join by; two directors are a good choice.
  seeds:
    - ns1.inference.example.com:7946
    - ns2.inference.example.com:7946
  # Where directors can't connect to this agent, because of NAT or a firewall: two directors
  # or more, to which it opens a TLS stream each, instead of seeds. Seeds are then the other
  # agents of the region, if there are any.
  links: []
  # The daemon writes it when the keys are changed: rhumb gossip key --help.
  key_file: /etc/rhumb/gossip.key
  allow: []              # networks in which members are; none listed: any

# Who this agent is: `rhumb keygen fleet` and `rhumb keygen region` make these.
fleet:
  ca_file: /etc/rhumb/fleet.pem
  cert_file: /etc/rhumb/eu-west.pem
  key_file: /etc/rhumb/eu-west.key
  revoked_file: ""       # certificates that are not believed any more (rhumb keygen revoke)

# Proxies in front of the gateway whose X-Forwarded-For is believed. Leave it
# empty if there are none: clients could choose their own place.
trusted_proxies: []

agent:
  name: agent-1          # unique in its region
  region: eu-west        # a DNS label: eu-west.region.<zone>
  # Where it is: also a cloud provider's region, like aws/eu-west-1, gcp/europe-west4 or azure/northeurope.
  location: {lat: 53.35, lon: -6.26}

  # Where clients reach the region. The addresses are what DNS answers.
  endpoints:
    - url: https://eu-west.example.com
      addresses: [192.0.2.10, 2001:db8::10]

  # What the region serves, by the engine's names. Without this list, it serves what
  # the pods list. The DNS label is the name in lower case with other characters as
  # hyphens, unless host: gives another. slots is how many sequences a pod runs at
  # once; a number that the pod reports takes precedence, and without either it is
  # learned. Resuming streams on Triton's KServe ports needs a profile: docs/resume.md.
  models:
    - name: llama
      slots: 8
      profile: vllm
      # balance: hash                  (for example)
      # affinity: header:X-Session     (for example; or cookie:NAME, key, uri, client, prompt)
      # queue_wait: 5s                 (for example; while no region has a free slot: 1ms refuses at once)
    - name: Mistral-7B-Instruct-v0.3
      host: mistral
    # - {name: llama-sql, base: llama}  (for example; a LoRA adapter)

  # Where the pods are: any number of sources; what two of them find counts once. A pod
  # serves all models unless it lists some. A source that is away, or a file that is
  # broken, leaves the pods as they were (rhumb_discovery_away).
  discovery:
    - type: static
      pods:
        - {name: triton-0, http: "10.0.0.10:8000", metrics: "10.0.0.10:8002"}
        - {name: triton-1, http: "10.0.0.11:8000", grpc: "10.0.0.11:8001", openai: "10.0.0.11:9000"}
        - {name: triton-2, http: "[fd00::12]:8000", models: [llama], slots: 16}
        # - {name: vllm-0, openai: "10.0.0.13:8000"}  (for example; see docs/engines.md)
    # The same list in a file of its own ("pods:" and the items), which may change while
    # the agent runs. There "terminating: true" drains a pod. (For example.)
    # - type: file
    #   file: pods.yaml
    # In Kubernetes: the pods behind a Service, by its EndpointSlices. Pods that come, go
    # or end are known at once. It needs a Role (manifests/agent.yaml). (For example.)
    # - type: kubernetes
    #   name: triton-llama
    #   namespace: inference  # unless given, the agent's own
    #   family: ipv6        # unless given, IPv4 where a pod has both
    #   port_names: {http: http, grpc: grpc, openai: openai, metrics: metrics}  # unless given
    #   http_port: 8000     # or by number, likewise grpc_port, openai_port, metrics_port
    #   models: [llama]     # unless given, all
    #   slots: 8            # unless given, the model's
    # By DNS: every address of a name, such as a headless Service's, looked up whenever
    # an answer's time is over. The dot at the end spares the resolver's search domains.
    # A lookup that fails changes nothing. (For example.)
    # - type: dns
    #   name: triton-llama.inference.svc.cluster.local.
    #   http_port: 8000     # unless given
    #   grpc_port: 8001     # not offered unless given, likewise openai_port
    #   metrics_port: 8002  # likewise
    #   family: ipv4        # only if each server has an address of both
    # Or by SRV records, which have the HTTP ports too; any name with srv: true. (For
    # example.)
    # - type: dns
    #   name: _http._tcp.triton-llama.inference.svc.cluster.local.
    #   grpc_port: 8001

  # The pods' API key, and TLS to them.
  upstream:
    # credential_file: pods.key      (for example)
    # header: X-Api-Key              (for example; unless given, a bearer token in Authorization)
    tls:
      # enabled: false
      # ca_file: pods-ca.pem         (for example; unless given, the system's roots)
      # server_name: pods.internal   (for example; unless given, the pod's IP address)
      # cert_file: client.pem        (for example; a client certificate)
      # key_file: client.key         (for example)
      # ports: [grpc, openai]        (for example; unless given, also http and metrics)

  # Further paths whose POST requests go to the pods' OpenAI port.
  # extra_paths: [/v1/score]         (for example)

  # How a pod is chosen: least-connections, round-robin, weighted, ip-hash, uri-hash,
  # peak-ewma, lanes, or hash, for which each model says by affinity: what its
  # requests have in common that should meet on one pod. A model may have a balance of
  # its own.
  # balance: least-connections

  # A pod that reports no slots of its own and for which none are given has 8 to
  # begin with, and the agent learns better from how soon it answers.
  # learn_slots: true

  # A Triton can say that a model is ready while the process that computes is dead.
  # With a canary, say 30s, a pod that has served no request for that long is asked
  # to generate one token, and is out after two failures in a row.
  probe:
    # canary: off          # or how often, from 10s
    # canary_text: Hello

  # How long a stopping agent still takes new requests, until clients have heard.
  # linger: 25s

  # The gateway.
  listen: [":8443"]
  tls:
    cert_file: /etc/rhumb/gateway.pem
    key_file: /etc/rhumb/gateway.key

  # A request as a whole has no time limit unless total_timeout sets one, only the
  # silence within it.
  limits:
    # connect_timeout: 2s        # to a pod or another region
    # first_byte_timeout: 600s   # of a pod's answer, once the request has its pod
    # total_timeout: 0s          # of a whole request; 0: none
    # queue: 1024                # requests of a model that may wait for a free slot
    # queue_wait: 30s            # how long, unless they say so by Rhumb-Max-Wait
    # body: 100MiB
    # header: 32KiB
    # header_timeout: 5s
    # read_timeout: 600s   # between two tokens of a pod
    # write_timeout: 30s   # for it to take the next KiB of an answer that waits for it
    # idle_timeout: 60s    # between two requests of a connection
    # stream_idle_timeout: 600s   # between two requests on a stream of gRPC
    # resume_wait: 5s      # for a pod that can go on with a stream, where there is none
    # connections: 50000   # at once
    # connections_per_client: 2000   # of an IPv4 address or an IPv6 /64; trusted proxies have no limit
    # connection_age: 5m   # then, give or take a fifth, its client is asked to open another
    # memory: 0B           # what may be alive in the process before nothing is let in; 0B is 4/5 of GOMEMLIMIT, if that is set
    drain_timeout: 300s    # for requests in flight at shutdown

  # Who may use the gateway: everybody, or who has a key of the file. Make both
  # files with `rhumb keygen pepper` and `rhumb keygen key`.
  auth:
    # mode: none           # none or keys
    mode: keys
    keys_file: /etc/rhumb/keys.yaml
    pepper_file: /etc/rhumb/pepper

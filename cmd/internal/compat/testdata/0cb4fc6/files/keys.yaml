# API keys of the gateway (agent.auth.keys_file): hashes under the pepper, no secrets.
keys:
  - id: "s2"
    hash: "ca719c9880b8993d62765044eee908faf4c65b1154ccd54824fccdb3c073ef23"
    models: ["s37"]
    regions: ["s39"]
    rate: 40
    burst: 41
    priority: high

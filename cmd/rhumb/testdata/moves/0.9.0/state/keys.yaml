# Keep these fingerprints, so that rhumb apply revives no revoked key.
x-rhumb-used: &rhumb-used |
  4f01bd33526ebb91e8e2f028
# API keys of the gateway (agent.auth.keys_file): hashes under the pepper, no secrets.
keys:
  - id: "old-all"
    hash: "1dcb2b32799bd54ab570a43cfc15eb87f77d035a4baa7e315276568af3e58b3b"
    team: "old-team"
  - id: "old-llama"
    hash: "d98de00dc4345174980c174b2b157b7cb64d96a4b88119aa18a9b30c398f3b5c"
    models: ["llama"]
    limits:
      tokens_per_day: 5000000
  - id: "old-disabled"
    hash: "3b64ec7379718f7d8cc20b227b1c540c77dbd9c6d73077936fc506f5b1f23d00"
    disabled: true

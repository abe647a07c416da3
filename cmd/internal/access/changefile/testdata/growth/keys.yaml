# Keep these fingerprints, so that rhumb apply revives no revoked key.
x-rhumb-used: &rhumb-used |
  5bb520095765db620c5b363e
# API keys of the gateway (agent.auth.keys_file): hashes under the pepper, no secrets.
keys:
  - id: "kept"
    hash: "bbfd64a55ca96f7138faec86abbd58ed6019c6bf36b5fa5f494f5851b188f3e2"
  - id: "suspended"
    hash: "2e8de03157399bd32ba70756d3b627d2ca9743e309baed2b8417ee7fc00b4139"
    disabled: true
  - id: "new"
    hash: "40dac2120c66ea70de176513774fa03a84fb472988a51183889e8f07adf7f161"

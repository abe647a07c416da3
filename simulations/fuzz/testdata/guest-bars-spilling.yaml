# Seed 2045. One long spilled-in request stopped a full region from spilling its own requests, so it
# rejected clients while another region was three quarters empty.
seed: 2045
for: 2m45s
warm: 15s
world:
  regions:
    - name: r2
      at: aws/ca-west-1
      models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}, {name: mistral, pods: 3, slots: 8, gpu: h100-8b}]
    - name: r3
      at: gcp/us-east5
      models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}, {name: mistral, pods: 4, slots: 16, gpu: h100-8b}]
    - name: r5
      at: aws/me-central-1
      models: [{name: llama, pods: 1, slots: 8, gpu: h100-8b}, {name: mistral, pods: 2, slots: 4, gpu: h100-8b}]
    - name: r6
      at: aws/af-south-1
      models: [{name: mistral, pods: 2, slots: 16}]
  directors: [{name: ns1, at: r5}]
  ttl: 20s
  network: {jitter: 0s}
clients:
  places:
    - {at: EG, weight: 87}
    - {at: BJ, weight: 65}
    - {at: MX, weight: 28}
    - {at: NF, weight: 58}
    - {at: VU, weight: 6}
    - {at: AU, weight: 89}
  prefixes: 4000
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 0s, retries: 0, first: 5m}
load:
  - {model: llama, fill: 0.1, prompt: {median: 100, sigma: 0}, answer: {median: 100, sigma: 0}}
  - {model: mistral, fill: 0.428, prompt: {median: 100, sigma: 1}, answer: {median: 1200, sigma: 0}}

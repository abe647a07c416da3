gossip: {key_file: gossip.key, bind: "192.0.2.10:7946"}
fleet: {ca_file: fleet.pem, cert_file: eu-west.pem, key_file: eu-west.key}
agent:
  name: a-1
  region: eu-west
  location: {lat: 53.35, lon: -6.26}
  endpoints: [{url: "http://192.0.2.10:8080"}]
  models: [{name: llama}]
  listen: [":8080"]
  discovery:
    - {type: kubernetes}
    - {type: kubernetes, name: triton-llama.inference, namespace: In_ference}
    - {type: kubernetes, name: triton, namespace: inference, http_port: 8000, srv: true, family: ip4, pods: []}
    - {type: kubernetes, name: triton, namespace: inference, http_port: 8000, grpc_port: 8000}
    - type: kubernetes
      name: other
      openai_port: 9000
      port_names: {openai: chat, http: "http port", rpc: grpc}
      models: [mistral]
      slots: -1
    - type: dns
      name: triton.inference.svc.cluster.local.
      namespace: inference
      port_names: {http: http}
    - {type: file, file: keys.yaml, port_names: {http: http}}

pods:
  - {name: a, http: "192.0.2.11:8000", grpc: "192.0.2.11:8001", openai: "192.0.2.11:9000", metrics: "192.0.2.11:8002", models: [llama], slots: 4}
  - {name: b, http: "[2001:db8::12]:8000", terminating: true}

# Describes a whole fleet. Every cluster uses this file, and sets only region.
image: {repository: registry.example.com/rhumb, tag: latest}
service: models/vllm
zone: inference.example.com
regions:
  us-east: {location: aws/us-east-1, address: 192.0.2.10}
  eu-west: {location: aws/eu-west-1, address: 198.51.100.10, geographies: [eu]}
  ap-northeast: {location: aws/ap-northeast-1, host: ap-northeast.lb.example.com}
directors:
  ns1: {region: us-east, address: 192.0.2.1}
  ns2: {region: eu-west, host: ns2.lb.example.com}
certManager:
  enabled: true
  fleetIssuerRef: {kind: ClusterIssuer, name: rhumb}
networkPolicy: {egress: true}

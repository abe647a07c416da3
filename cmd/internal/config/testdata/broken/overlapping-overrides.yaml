gossip: {key_file: gossip.key, advertise: "192.0.2.1:7946"}
fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
zone:
  name: inference.example.com
  serial: 1
  ns: [{name: ns1, addresses: [192.0.2.1]}]
director:
  dns: {listen: ["127.0.0.1:53"]}
  geo:
    file: absent.mmdb
    overrides:
      - {cidr: 10.0.0.0/8, country: DE}
      - {cidr: 10.1.0.0/16, country: FR}
      - {cidr: "2001:db8::/32", country: KR}
      - {cidr: "2001:db8::/32", country: JP}
      - {cidr: 192.0.2.128/25, country: JP}
      - {cidr: "2001:db9::/56", country: JP}
      - {cidr: 198.51.100.7/24, country: US}
      - {cidr: 203.0.113.0/24, country: Germany}
      - {cidr: 100.64.0.0/10, country: US, lat: 1.5, lon: 2.5}
      - {cidr: 172.16.0.0/12}
      - {cidr: 192.168.0.0/16, lat: 91, lon: .nan}
      - {country: DE}
      - {cidr: 172.32.0.0/24, location: aws/us-est-1}
      - {cidr: 172.33.0.0/24, location: gcp/us-east1, lat: 1.5, lon: 2.5}

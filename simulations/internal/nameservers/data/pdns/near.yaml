domains:
- domain: inference.test
  ttl: 20
  records:
    inference.test:
      - soa: ns1.inference.test hostmaster.inference.test 1 3600 600 86400 20
      - ns: ns1.inference.test
    ns1.inference.test:
      - a: 192.0.2.53
    na.c.inference.test:
      - a: 192.0.2.1
    sa.c.inference.test:
      - a: 192.0.2.1
    eu.c.inference.test:
      - a: 192.0.2.2
    af.c.inference.test:
      - a: 192.0.2.2
    as.c.inference.test:
      - a: 192.0.2.3
    oc.c.inference.test:
      - a: 192.0.2.3
  services:
    llama.inference.test: '%cn.c.inference.test'

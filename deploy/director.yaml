# A director: two or more for a zone, in different networks. It answers DNS for
# the zone, redirects HTTP requests and decides which region takes whom.
#
#   rhumb check config deploy/director.yaml --skip-files
#   rhumb director --config director.yaml
#
# Any single value can also come from the environment (RHUMB_ZONE_TTL for
# zone.ttl; lists with commas between the items) or from --set zone.ttl=30s.
# Relative paths start from this file's folder. Values that are commented out
# are the defaults, unless marked "for example". The regions are in no file:
# they appear when their agents start.

log:
  # level: info          # debug, info, warn, error
  format: json           # text or json

# The director's own API, /metrics and /healthz. Beyond loopback it needs a
# token and TLS. Whoever has the token may also ask the redirector's /v1/route
# for other clients than themselves.
admin:
  # listen: 127.0.0.1:8088
  # token_file: admin.token        (for example)
  # tls:                           (for example)
  #   cert_file: admin.pem
  #   key_file: admin.key

gossip:
  # bind: 0.0.0.0:7946   # UDP and TCP
  # What others connect to: this machine's address, unless bind names it.
  advertise: 192.0.2.1:7946
  # label: rhumb         # keeps fleets apart that share a network
  seeds: [ns2.inference.example.com:7946]
  # The daemon writes it when the keys are changed: rhumb gossip key --help.
  key_file: /etc/rhumb/gossip.key
  allow: []              # networks in which members are; none listed: any

# Who this director is: `rhumb keygen fleet` and `rhumb keygen director` make
# these.
fleet:
  ca_file: /etc/rhumb/fleet.pem
  cert_file: /etc/rhumb/ns1.pem
  key_file: /etc/rhumb/ns1.key
  revoked_file: ""       # certificates that are not believed any more (rhumb keygen revoke)

# The zone, the same on all directors.
zone:
  name: inference.example.com
  serial: 1              # raise it with every change below
  # ttl: 20s             # of routed answers at most, 5s to 60s; shorter the fuller a region is (docs/dns.md)
  ns:
    - {name: ns1, addresses: [192.0.2.1, "2001:db8::1"]}
    - {name: ns2, addresses: [198.51.100.1]}
  # The zone itself and <model>.<zone> are routed without being listed. These
  # are further hosts: without a model for whatever is used most; with one they
  # take the place of <model>.<zone>, which ends: list it here too to keep it. "@" is the
  # zone itself.
  names:
    - {name: chat, model: llama}
    - {name: api}
    # Its clients are sent nowhere else, whatever happens, and by a policy while there is room.
    - {name: eu, model: llama, only: [eu-west, eu-north], policy: europe}
    # Its addresses are those of two regions, for clients that try the next one; some then begin
    # with the second (docs/dns.md).
    - {name: batch, model: llama, answers: 2}
  # Where clients are to go who are not to go by distance and load alone (docs/policies.md).
  policies:
    - name: europe
      kind: weighted       # latency, geoproximity, geo, weighted or failover
      to: [{region: eu-west, weight: 70}, {region: eu-north, weight: 30}]
  # Records that are not routed, for example for certificates.
  static:
    - {name: "@", type: CAA, value: '0 issue "ca.example.net"'}
    - {name: status, type: A, value: 192.0.2.80, ttl: 300s}
  # Sign the zone by the keys of a folder, the same on all directors (docs/dnssec.md).
  # dnssec:                        (for example)
  #   key_dir: dnssec              (for example)
  #   withdraw: false    # true asks the parent to remove its DS records

# Proxies in front of the redirector whose X-Forwarded-For is believed.
trusted_proxies: []

director:
  dns:
    # The addresses that the parent zone names; UDP and TCP.
    listen: ["192.0.2.1:53", "[2001:db8::1]:53"]
    # tls: ["192.0.2.1:853"]       (for example) DNS over TLS, by the redirector's certificate
    # https: false       # DNS over HTTPS, by the redirector at /dns-query
    # tap: unix:/run/dnstap.sock   (for example) tell a collector of dnstap what is asked
    # why: false         # answer _why.<zone> TXT: how the asker is routed
    # The secret by which directors know resolvers again, the same on all: 32 hexadecimal
    # digits (openssl rand -hex 16). To replace it, add the new one as a second line, then
    # make it the first, then remove the old one, each on all directors.
    # cookie_file: dns.cookies     (for example; else each director has its own)
    # Keys of clients that set TXT records for certificates (docs/dns.md): tsig-keygen NAME.
    # update_keys_file: dns.keys   (for example; else nobody may)
    # Networks of proxies such as dnsdist, which must say for whom they ask (PROXY version 2).
    # proxies: [10.0.0.0/24]       (for example)
    # Replies a second over UDP to one address that has not shown by a cookie that it is the
    # asker's own; those over it say to ask by TCP. 0 has no limit.
    # rate: {answers: 500, denials: 100, slip: 1}
  redirect:
    listen: [":443"]
    # location: name     # name: <region>.route.<zone>; endpoint: its own address
    # Where the regions' gateways listen, for the former.
    # scheme: https
    # port: 8443                   (for example; else the scheme's own)
    # addresses: [192.0.2.1]       (for example; else those of the name servers)
    # tickets: true      # carry Bearer keys across the redirect; see docs/clients.md
    tls:
      cert_file: /etc/rhumb/route.pem
      key_file: /etc/rhumb/route.key
  # The last good state, so that a restart answers at once.
  state_file: /var/lib/rhumb/director.state
  # What plans were made from and which decisions were told, so that rhumb explain --replay and
  # --at can make them again. It holds the networks of who asked, a /24 or /48 each.
  journal:
    path: /var/lib/rhumb/director.journal
    # size: 256MiB         # some hours of a large fleet
  # A region that was lost gets new clients only this long after its return, while others
  # have room; twice as long after each further loss within ten minutes. 0s: at once.
  # hold: 15s
  # Which part of all people a reload may answer otherwise, by any name of the zone: what would
  # move more is not taken over. 1 takes over whatever the configuration says.
  # moves: 0.25
  # One director answers by a changed configuration (or a new GeoIP database) first, for this long. If by
  # then more people than that are answered otherwise than by the one before, it goes back, and the
  # others never take it over. 0s: all at once.
  # rollout: 30s
  # Answer nobody, and compare with who answers today (docs/operating.md). Then dns.listen and
  # redirect.listen are left out.
  # shadow:                        (for example)
  #   name: chat.example.com       (for example) what clients ask for today
  #   servers: [192.0.2.53:53]     (for example) who answers that, or a resolver that passes client subnets on
  #   host: "@"                    (for example) which host of the zone is to take its place; "@" is the zone itself
  #   every: 5m                    # how long it takes to ask for all clients once: 2 questions a second
  #   regions:                     (for example; where today's addresses are not the agents' endpoints)
  #     - {name: eu-west, addresses: [203.0.113.7]}
  geo:
    # file: GeoLite2-City.mmdb     (for example; else the built-in country table)
    correct: true        # networks that regions measure to be elsewhere, or nearer to another, are answered so; see docs/data.md
    # Networks that you know better: a /24 or /48 at the finest, none inside of
    # another.
    overrides:
      - {cidr: 203.0.113.0/24, country: JP}
      - {cidr: "2001:db8:100::/40", lat: 37.57, lon: 126.98}
      - {cidr: 198.51.100.0/24, location: aws/ap-northeast-2}

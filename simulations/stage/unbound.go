package stage

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"text/template"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/crowd"
	"github.com/rhumb-lb/rhumb/simulations/process"
)

// Who the clients' resolvers are.
const (
	played  = "played"  // by the drill, as in virtual time
	unbound = "unbound" // processes of NLnet Labs' resolver
)

// caches are the drill's resolvers as processes, one to each cache that clients share.
type caches struct {
	drill  *simulations.Drill
	ground ground
	real   bool // or the crowd plays them
	all    []cache
}

// cache is one of them.
type cache struct {
	Kind  *simulations.Resolver
	Place string
	At    netip.AddrPort
}

// firstCache is the number of the first cache among the addresses of its place.
const firstCache = 11

// server says where a cache will listen.
func (c *caches) server(kind *simulations.Resolver, place string) (netip.AddrPort, error) {
	n := firstCache
	for _, x := range c.all {
		if x.Place == place {
			n++
		}
	}
	if n > lastPod {
		return netip.AddrPort{}, fmt.Errorf("%s has more than %d resolvers; use a smaller --scale", place, lastPod-firstCache+1)
	}
	at := netip.AddrPortFrom(c.ground.addr(placeSite(c.drill, place), n), dnsPort)
	c.all = append(c.all, cache{kind, place, at})
	return at, nil
}

// plain reports that a resolver asks without client subnets at all. Unbound neither fetches
// ahead nor serves what has ended where they are.
func (c cache) plain() bool { return !crowd.TellsNetwork(c.Kind) }

// overrides tell directors where those are that are known by their own addresses only.
func (c *caches) overrides() ([]crowd.Override, error) {
	var out []crowd.Override
	for _, x := range c.all {
		o := crowd.Override{CIDR: netip.PrefixFrom(x.At.Addr(), regions.UnitBits4).Masked()}
		if !x.plain() || slices.ContainsFunc(out, func(have crowd.Override) bool { return have.CIDR == o.CIDR }) {
			continue
		}
		var err error
		if o.Location, err = c.drill.Locate(x.Place); err != nil {
			return nil, err
		}
		out = append(out, o)
	}
	return out, nil
}

// unboundText is a resolver's configuration. All that is not its kind's is as it comes, but
// for what a zone that is nowhere delegated needs, on addresses that are nobody's.
var unboundText = template.Must(template.New("unbound").Parse(`server:
  directory: ""
  chroot: ""
  username: ""
  pidfile: ""
  use-syslog: no
  do-daemonize: no
  num-threads: 1
  msg-cache-size: 1m
  rrset-cache-size: 1m
  interface: {{.At.Addr}}@{{.At.Port}}
  outgoing-interface: {{.At.Addr}}
  do-ip6: no
  access-control: 0.0.0.0/0 allow
  do-not-query-localhost: no
  local-zone: "test." nodefault
  module-config: "{{if not .Plain}}subnetcache {{end}}iterator"
{{- if not .Plain}}
  client-subnet-zone: "{{.Zone}}"
  client-subnet-always-forward: yes
{{- end}}
{{- if .Kind.Cap}}
  cache-max-ttl: {{.Cap}}
{{- end}}
{{- if .Kind.Floor}}
  cache-min-ttl: {{.Floor}}
{{- end}}
{{- if .Kind.Prefetch}}
  prefetch: yes
{{- end}}
{{- if .Kind.Stale}}
  serve-expired: yes
  serve-expired-ttl: {{.Stale}}
  serve-expired-client-timeout: 1800
{{- end}}
remote-control:
  control-enable: no
stub-zone:
  name: "{{.Zone}}"
{{- range .Directors}}
  stub-addr: {{.Addr}}@{{.Port}}
{{- end}}
`))

// unboundConfig is a cache's configuration.
func (w *world) unboundConfig(c cache) (string, error) {
	var directors []netip.AddrPort
	for i := range w.drill.World.Directors {
		directors = append(directors, w.at(w.drill.World.Directors[i].Name, dnsPort))
	}
	var b strings.Builder
	err := unboundText.Execute(&b, struct {
		cache
		Plain             bool
		Zone              string
		Directors         []netip.AddrPort
		Cap, Floor, Stale int // seconds
	}{c, c.plain(), zone, directors, int(c.Kind.Cap.Seconds()), int(c.Kind.Floor.Seconds()), int(c.Kind.Stale.Seconds())})
	return b.String(), err
}

// startCaches starts the resolvers that are processes.
func (w *world) startCaches() error {
	if len(w.caches.all) == 0 {
		return nil
	}
	bin, err := findUnbound()
	if err != nil {
		return err
	}
	for i, c := range w.caches.all {
		name, site := fmt.Sprintf("resolver-%d", i), placeSite(w.drill, c.Place)
		text, err := w.unboundConfig(c)
		if err := errors.Join(err, os.WriteFile(w.cluster.Path(name+".conf"), []byte(text), 0o600)); err != nil {
			return err
		}
		p := w.process(name, site, bin, "-d", "-p", "-c", w.cluster.Path(name+".conf"))
		w.resolvers = append(w.resolvers, p)
		if err := p.Start(); err != nil {
			return err
		}
	}
	return nil
}

// findUnbound finds the program.
func findUnbound() (string, error) {
	if bin, ok := process.Find(unbound); ok {
		return bin, nil
	}
	return "", errors.New("unbound is not installed: apt-get install unbound, or run with --resolvers " + played)
}

// checkResolvers says what is wrong with the choice of resolvers.
func checkResolvers(who string) error {
	switch cmp.Or(who, played) {
	case played:
		return nil
	case unbound:
		_, err := findUnbound()
		return err
	}
	return fmt.Errorf("unknown resolver type %q: must be %s or %s", who, played, unbound)
}

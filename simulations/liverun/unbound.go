package liverun

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"text/template"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/liverun/loadgen"
)

// Values of Options.Resolvers.
const (
	simulatedResolvers = "played"  // simulated, as in virtual time
	unbound            = "unbound" // NLnet Labs' Unbound
)

// caches lists a drill's resolver processes, one per cache that clients share.
type caches struct {
	drill   *simulations.Drill
	network network
	real    bool // false if the load generator simulates the resolvers
	all     []cache
}

// cache describes one resolver process.
type cache struct {
	Kind  *simulations.Resolver
	Place string
	At    netip.AddrPort
}

// firstCache is the host number of the first resolver in a site.
const firstCache = 11

// server registers a resolver and returns the address that it will listen on.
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
	at := netip.AddrPortFrom(c.network.addr(placeSite(c.drill, place), n), dnsPort)
	c.all = append(c.all, cache{kind, place, at})
	return at, nil
}

// withoutECS reports whether the resolver omits EDNS Client Subnet. A resolver that must prefetch
// or serve stale answers has to omit it, because Unbound does neither when ECS is in use.
func (c cache) withoutECS() bool { return !loadgen.TellsNetwork(c.Kind) }

// overrides returns geolocation overrides for resolvers without ECS, which directors can
// locate only by source address.
func (c *caches) overrides() ([]loadgen.Override, error) {
	var out []loadgen.Override
	for _, x := range c.all {
		o := loadgen.Override{CIDR: netip.PrefixFrom(x.At.Addr(), core.UnitBits4).Masked()}
		if !x.withoutECS() || slices.ContainsFunc(out, func(have loadgen.Override) bool { return have.CIDR == o.CIDR }) {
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

// unboundTemplate renders a resolver's configuration. It keeps Unbound's defaults, except as
// needed for the resolver kind and for an undelegated zone on reserved addresses.
const unboundTemplate = `server:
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
`

func (w *deployment) unboundConfig(c cache) (string, error) {
	var directors []netip.AddrPort
	for i := range w.drill.World.Directors {
		directors = append(directors, w.at(w.drill.World.Directors[i].Name, dnsPort))
	}
	var b strings.Builder
	err := template.Must(template.New("unbound").Parse(unboundTemplate)).Execute(&b, struct {
		cache
		Plain             bool
		Zone              string
		Directors         []netip.AddrPort
		Cap, Floor, Stale int // seconds
	}{c, c.withoutECS(), zone, directors, int(c.Kind.Cap.Seconds()), int(c.Kind.Floor.Seconds()), int(c.Kind.Stale.Seconds())})
	return b.String(), err
}

// startCaches starts the Unbound processes, if there are any.
func (w *deployment) startCaches() error {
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

func findUnbound() (string, error) {
	if bin, ok := process.Find(unbound); ok {
		return bin, nil
	}
	return "", errors.New("unbound is not installed: apt-get install unbound, or run with --resolvers " + simulatedResolvers)
}

// checkResolvers validates Options.Resolvers.
func checkResolvers(kind string) error {
	switch cmp.Or(kind, simulatedResolvers) {
	case simulatedResolvers:
		return nil
	case unbound:
		_, err := findUnbound()
		return err
	}
	return fmt.Errorf("unknown resolver type %q: must be %s or %s", kind, simulatedResolvers, unbound)
}

package liverun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/globe"
	"github.com/rhumb-lb/rhumb/simulations/liverun/thirdparty"
)

// thirdPartyStack replaces the directors with a third-party name server and, optionally, the
// agents with a third-party proxy. Without Rhumb's directors, an agent knows only its own
// region.
type thirdPartyStack struct {
	rhumbStack
	rival *thirdparty.Product

	mu      sync.Mutex // guards the drain flags and the files rendered from them
	regions []*thirdparty.Region
	at      []core.Location // location of each region
	groups  []thirdparty.Group
}

// healthPath is the readiness endpoint of gateways and pods.
const healthPath = "/v2/health/ready"

// thirdPartyFaults lists the faults that can be injected without Rhumb's daemons.
var thirdPartyFaults = []simulations.Do{
	simulations.LoseRegion, simulations.HideRegion, simulations.Crash, simulations.CrashLoop, simulations.Hang, simulations.Slow, simulations.Fail,
	simulations.Drain, simulations.Surge, simulations.LoseDirector, simulations.LoseResolver, simulations.Weather, simulations.Partition,
}

// validateThirdParty returns an error for each setting that cannot run with o.Rival.
func (o Options) validateThirdParty(d *simulations.Drill) error {
	if o.Rival == nil {
		return nil
	}
	var errs []error
	refuse := func(why string, args ...any) {
		errs = append(errs, fmt.Errorf("%w with %s: %s", ErrCannot, o.Rival, fmt.Sprintf(why, args...)))
	}
	if missing := o.Rival.Missing(); len(missing) > 0 {
		refuse("%s is not installed", strings.Join(missing, " and "))
	}
	if o.Resolvers == unbound || o.Triton != "" {
		refuse("--resolvers unbound and --triton require Rhumb's own daemons")
	}
	for i := range d.Timeline {
		if f := &d.Timeline[i]; !slices.Contains(thirdPartyFaults, f.Do) {
			refuse("timeline[%d] (%s) requires Rhumb's own daemons", i, f)
		}
	}
	for i := range d.World.Regions {
		if m := d.World.Regions[i].Models; len(m) != 1 || m[0].Name != d.World.Regions[0].Models[0].Name {
			refuse("world.regions[%d].models: every region must serve the same single model", i)
		}
	}
	if d.Clients.SDK.By != "dns" {
		refuse("clients.sdk.by must be dns")
	}
	if d.Clients.SDK.Name == "zone" {
		refuse("clients.sdk.name must be model")
	}
	return errors.Join(errs...)
}

// policy returns the name under which results are reported.
func (o Options) policy() string {
	if o.Rival == nil {
		return "rhumb"
	}
	return o.Rival.String()
}

func (o *thirdPartyStack) prepare(ctx context.Context) error {
	if err := o.groupClients(); err != nil {
		return err
	}
	if o.rival.Proxy == nil {
		return errors.Join(o.rhumbStack.prepare(ctx), o.writeNameServers())
	}
	for _, r := range o.deployment.regions {
		if err := o.writeProxy(r); err != nil {
			return err
		}
	}
	return o.writeNameServers()
}

func (o *thirdPartyStack) writeProxy(r *site) error {
	p := thirdparty.Place{
		Dir: o.deployment.cluster.Path(r.name), Listen: o.deployment.at(r.name, gatewayPort), Health: healthPath,
		Region: r.spec.Name, Slots: r.spec.Models[0].Slots, Header: proxy.RegionHeader,
	}
	for i := range r.spec.Models[0].Pods {
		p.Pods = append(p.Pods, netip.AddrPortFrom(o.deployment.network.addr(r.name, firstPod+i), podPort))
	}
	p.Others = o.regionsByDistance(o.at[slices.Index(o.deployment.regions, r)])[1:]
	return o.rival.Proxy.Write(&p)
}

// groupClients puts client networks that rank the regions in the same order of distance into one
// group. The third-party name servers are configured with these groups, so they locate every client
// exactly.
func (o *thirdPartyStack) groupClients() error {
	d := o.deployment.drill
	for _, r := range d.World.Regions {
		at, err := d.Locate(r.At)
		if err != nil {
			return err
		}
		o.at = append(o.at, at)
		o.regions = append(o.regions, &thirdparty.Region{Name: r.Name, Gateway: o.deployment.at(string(r.Name), gatewayPort)})
	}
	for _, clients := range o.deployment.crowd.Overrides() {
		at := clients.Location
		if clients.Country != "" {
			var err error
			if at, err = d.Locate(clients.Country); err != nil {
				return err
			}
		}
		order := o.regionsByDistance(at)
		i := slices.IndexFunc(o.groups, func(g thirdparty.Group) bool { return slices.Equal(g.Order, order) })
		if i < 0 {
			i, o.groups = len(o.groups), append(o.groups, thirdparty.Group{Order: order})
		}
		o.groups[i].Nets = append(o.groups[i].Nets, clients.CIDR)
	}
	return nil
}

// regionsByDistance returns the regions sorted by distance, nearest first.
func (o *thirdPartyStack) regionsByDistance(from core.Location) []*thirdparty.Region {
	far := map[*thirdparty.Region]core.Micros{}
	for i, r := range o.regions {
		far[r] = core.MicrosOf(globe.RTT(from, o.at[i]))
	}
	return slices.SortedStableFunc(slices.Values(o.regions), func(a, b *thirdparty.Region) int { return cmp.Compare(far[a], far[b]) })
}

// writeNameServers writes the files of all name servers.
func (o *thirdPartyStack) writeNameServers() error {
	for _, d := range o.deployment.directors {
		if err := o.rival.Names.Write(&thirdparty.Place{
			Dir: o.deployment.cluster.Path(d.Name), Listen: o.deployment.at(d.Name, dnsPort), Health: healthPath,
			Zone: zone, Model: o.model(), Regions: o.regions, Groups: o.groups,
		}); err != nil {
			return err
		}
	}
	return nil
}

func (o *thirdPartyStack) command(site string) (string, []string) {
	isRegion := slices.ContainsFunc(o.deployment.drill.World.Regions, func(r simulations.Region) bool { return string(r.Name) == site })
	switch {
	case !isRegion:
		return o.rival.Names.Start.In(o.deployment.cluster.Path(site))
	case o.rival.Proxy != nil:
		return o.rival.Proxy.Start.In(o.deployment.cluster.Path(site))
	default:
		return o.rhumbStack.command(site)
	}
}

// checkReady returns an error unless every region is ready and every name server returns the
// nearest region for each client group.
func (o *thirdPartyStack) checkReady(ctx context.Context) error {
	for _, r := range o.deployment.regions {
		if err := r.deployment.call(ctx, r.name, http.MethodGet, o.deployment.at(r.name, gatewayPort), healthPath, nil, nil); err != nil {
			return err
		}
	}
	for _, d := range o.deployment.directors {
		for _, g := range o.groups {
			got, err := o.resolve(ctx, d.Name, g.Nets[0])
			if err != nil {
				return fmt.Errorf("%s: %w", d.Name, err)
			}
			if want := g.Open()[0]; !slices.Contains(got, want.Gateway.Addr()) {
				return fmt.Errorf("%s returned %v for client subnet %v, want the gateway of %s", d.Name, got, g.Nets[0], want.Name)
			}
		}
	}
	return nil
}

// resolve returns the addresses that a name server gives a client subnet.
func (o *thirdPartyStack) resolve(ctx context.Context, server string, client netip.Prefix) ([]netip.Addr, error) {
	reply, err := dnstest.Ask(ctx, dnstest.Query{
		Server: o.deployment.at(server, dnsPort), Name: fmt.Sprintf("%s.%s", o.model(), zone), Subnet: client, Dial: o.deployment.dialerFrom(server),
	})
	return reply.Addrs, err
}

// model returns the single model that all regions serve.
func (o *thirdPartyStack) model() core.ModelName {
	return o.deployment.drill.World.Regions[0].Models[0].Name
}

// drain rewrites and reloads the name servers' configuration, as an operator would.
func (o *thirdPartyStack) drain(ctx context.Context, r *site, on bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.regions[slices.Index(o.deployment.regions, r)].Drained = on
	if err := o.writeNameServers(); err != nil {
		return err
	}
	for _, d := range o.deployment.directors {
		if o.rival.Names.Reload == nil || d.PID() == 0 {
			continue
		}
		bin, args := o.rival.Names.Reload.In(o.deployment.cluster.Path(d.Name))
		bin, args = o.deployment.network.command(d.Name, bin, args)
		if err := process.Run(ctx, o.deployment.opts.Dir, bin, args...); err != nil {
			return err
		}
	}
	return nil
}

// capacity returns a region's load and slots. If a third-party proxy replaces the agent, the load
// is counted by the clients.
func (o *thirdPartyStack) capacity(ctx context.Context, r *site) (load, slots float64) {
	if o.rival.Proxy == nil {
		return o.rhumbStack.capacity(ctx, r)
	}
	return float64(o.deployment.crowd.Asking(slices.Index(o.deployment.regions, r))), float64(r.running() * r.spec.Models[0].Slots)
}

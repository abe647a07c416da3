package stage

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
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/globe"
	"github.com/rhumb-lb/rhumb/simulations/process"
	"github.com/rhumb-lb/rhumb/simulations/rival"
)

// others are a rival's servers: in the places of all directors, and, if it has a proxy, in
// those of all agents. Agents without Rhumb's directors hear of no region but their own.
type others struct {
	own
	rival *rival.Rival

	mu      sync.Mutex // over the regions' drains, and the files that tell of them
	regions []*rival.Region
	at      []regions.Location // of the regions
	groups  []rival.Group
}

// health is the path at which gateways and pods say whether they take requests.
const health = "/v2/health/ready"

// struckAlike are the faults that need nothing of Rhumb's.
var struckAlike = []simulations.Do{
	simulations.LoseRegion, simulations.HideRegion, simulations.Crash, simulations.CrashLoop, simulations.Hang, simulations.Slow, simulations.Fail,
	simulations.Drain, simulations.Surge, simulations.LoseDirector, simulations.LoseResolver, simulations.Weather, simulations.Partition,
}

// canRival names what of a drill a rival can't be tried with.
func (o Options) canRival(d *simulations.Drill) error {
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
		if f := &d.Timeline[i]; !slices.Contains(struckAlike, f.Do) {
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
	return errors.Join(errs...)
}

// policy is the name of who directs.
func (o Options) policy() string {
	if o.Rival == nil {
		return "rhumb"
	}
	return o.Rival.String()
}

func (o *others) prepare(ctx context.Context) error {
	if err := o.survey(); err != nil {
		return err
	}
	if o.rival.Proxy == nil {
		return errors.Join(o.own.prepare(ctx), o.writeNames())
	}
	for _, r := range o.world.regions {
		if err := o.writeProxy(r); err != nil {
			return err
		}
	}
	return o.writeNames()
}

func (o *others) writeProxy(r *site) error {
	p := rival.Place{
		Dir: o.world.cluster.Path(r.name), Listen: o.world.at(r.name, gatewayPort), Health: health,
		Region: r.spec.Name, Slots: r.spec.Models[0].Slots, Header: proxy.RegionHeader,
	}
	for i := range r.spec.Models[0].Pods {
		p.Pods = append(p.Pods, netip.AddrPortFrom(o.world.ground.addr(r.name, firstPod+i), podPort))
	}
	here, err := o.world.drill.Locate(r.spec.At)
	if err != nil {
		return err
	}
	p.Others = o.order(here)[1:]
	return o.rival.Proxy.Write(&p)
}

// survey finds which regions are near to whom: all rivals are told the truth.
func (o *others) survey() error {
	d := o.world.drill
	for i := range d.World.Regions {
		r := &d.World.Regions[i]
		at, err := d.Locate(r.At)
		if err != nil {
			return err
		}
		o.at = append(o.at, at)
		o.regions = append(o.regions, &rival.Region{Name: r.Name, Gateway: o.world.at(string(r.Name), gatewayPort)})
	}
	for _, who := range o.world.crowd.Overrides() {
		at := who.Location
		if who.Country != "" {
			var err error
			if at, err = d.Locate(who.Country); err != nil {
				return err
			}
		}
		order := o.order(at)
		i := slices.IndexFunc(o.groups, func(g rival.Group) bool { return slices.Equal(g.Order, order) })
		if i < 0 {
			i, o.groups = len(o.groups), append(o.groups, rival.Group{Order: order})
		}
		o.groups[i].Nets = append(o.groups[i].Nets, who.CIDR)
	}
	return nil
}

// order is the regions by their distance from somewhere, the nearest first.
func (o *others) order(from regions.Location) []*rival.Region {
	far := map[*rival.Region]regions.Micros{}
	for i, r := range o.regions {
		far[r] = regions.MicrosOf(globe.RTT(from, o.at[i]))
	}
	return slices.SortedStableFunc(slices.Values(o.regions), func(a, b *rival.Region) int { return cmp.Compare(far[a], far[b]) })
}

// writeNames writes the files of all name servers.
func (o *others) writeNames() error {
	for i := range o.world.drill.World.Directors {
		name := o.world.drill.World.Directors[i].Name
		if err := o.rival.Names.Write(&rival.Place{
			Dir: o.world.cluster.Path(name), Listen: o.world.at(name, dnsPort), Health: health,
			Zone: zone, Model: o.model(), Regions: o.regions, Groups: o.groups,
		}); err != nil {
			return err
		}
	}
	return nil
}

func (o *others) command(site string) (string, []string) {
	isRegion := slices.ContainsFunc(o.world.drill.World.Regions, func(r simulations.Region) bool { return string(r.Name) == site })
	switch {
	case !isRegion:
		return o.rival.Names.Start.In(o.world.cluster.Path(site))
	case o.rival.Proxy != nil:
		return o.rival.Proxy.Start.In(o.world.cluster.Path(site))
	default:
		return o.own.command(site)
	}
}

// whole is nil when each region is ready, and each name server names the nearest to each
// group of networks.
func (o *others) whole(ctx context.Context) error {
	for _, r := range o.world.regions {
		if err := call(ctx, r.http, http.MethodGet, o.world.at(r.name, gatewayPort), health, nil, nil); err != nil {
			return err
		}
	}
	for i := range o.world.drill.World.Directors {
		name := o.world.drill.World.Directors[i].Name
		for _, g := range o.groups {
			got, err := o.named(ctx, name, g.Nets[0])
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if want := g.Open()[0]; !slices.Contains(got, want.Gateway.Addr()) {
				return fmt.Errorf("%s returned %v for client subnet %v, want the gateway of %s", name, got, g.Nets[0], want.Name)
			}
		}
	}
	return nil
}

// named is what a name server answers to a network.
func (o *others) named(ctx context.Context, server string, client netip.Prefix) ([]netip.Addr, error) {
	reply, err := dnstest.Ask(ctx, dnstest.Query{
		Server: o.world.at(server, dnsPort), Name: fmt.Sprintf("%s.%s", o.model(), zone), Subnet: client, Dial: o.world.from(server),
	})
	return reply.Addrs, err
}

// model is the one that all regions have.
func (o *others) model() regions.ModelName { return o.world.drill.World.Regions[0].Models[0].Name }

// drain tells the name servers, in the files that their operators would change.
func (o *others) drain(ctx context.Context, r *site, on bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, x := range o.regions {
		if string(x.Name) == r.name {
			x.Drained = on
		}
	}
	if err := o.writeNames(); err != nil {
		return err
	}
	for i, p := range o.world.directors {
		name := o.world.drill.World.Directors[i].Name
		if o.rival.Names.Reload == nil || p.PID() == 0 {
			continue
		}
		bin, args := o.rival.Names.Reload.In(o.world.cluster.Path(name))
		bin, args = o.world.ground.command(name, bin, args)
		if err := process.Run(ctx, o.world.opts.Dir, bin, args...); err != nil {
			return err
		}
	}
	return nil
}

// capacity is counted by clients where no agent does.
func (o *others) capacity(ctx context.Context, r *site) (load, slots float64) {
	if o.rival.Proxy == nil {
		return o.own.capacity(ctx, r)
	}
	return float64(o.world.crowd.Asking(slices.Index(o.world.regions, r))), float64(r.running() * r.spec.Models[0].Slots)
}

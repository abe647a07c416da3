package stage

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/simulations"
	virtual "github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/wan"
	"github.com/rhumb-lb/rhumb/simulations/wan/link"
)

// faultInjector is implemented by networks that support network faults.
type faultInjector interface {
	inject(f *simulations.Fault) (revertFunc, error)
}

// maxLocations limits the client locations on a WAN. Each is a namespace with a link to
// every other site.
const maxLocations = 40

// clientPlaces returns the distinct locations of a drill's clients and resolvers.
func clientPlaces(d *simulations.Drill) []string {
	var out []string
	for _, p := range d.Clients.Places {
		if !slices.Contains(out, p.At) {
			out = append(out, p.At)
		}
	}
	return out
}

// placeSite returns the site name of a client location.
func placeSite(d *simulations.Drill, place string) string {
	return fmt.Sprintf("clients-%d", slices.Index(clientPlaces(d), place))
}

// wanNetwork runs each site in a network namespace, with latencies derived from the drill's
// locations.
type wanNetwork struct {
	*wan.WAN
	drill *simulations.Drill
	base  map[[2]string]link.Shape
}

func openWAN(ctx context.Context, d *simulations.Drill) (*wanNetwork, error) {
	clients := clientPlaces(d)
	o := wan.DefaultOptions()
	o.Seed = d.Seed
	add := func(name, at string) error {
		where, err := d.Locate(at)
		o.Sites = append(o.Sites, wan.Place{Name: name, Code: codeOf(d, at), At: &where})
		return err
	}
	for i := range d.World.Regions {
		if err := add(string(d.World.Regions[i].Name), d.World.Regions[i].At); err != nil {
			return nil, err
		}
	}
	for i := range d.World.Directors {
		if err := add(d.World.Directors[i].Name, d.World.Directors[i].At); err != nil {
			return nil, err
		}
	}
	for _, at := range clients {
		if err := add(placeSite(d, at), at); err != nil {
			return nil, err
		}
	}
	var err error
	if o.Matrix, err = measuredRTTs(d.World.Network.Matrix, o.Sites); err != nil {
		return nil, fmt.Errorf("world.network.matrix: %w", err)
	}
	lossy := link.Share(int64(d.World.Network.Loss) * int64(link.Whole) / 1000)
	o.All = link.Change{Loss: &lossy}
	// Network.Jitter is the median RTT of a client's access network (its last mile). Each direction
	// adds a uniformly random delay below that value, so the two together have that median.
	lastMile := d.World.Network.Jitter
	for _, at := range clients {
		for _, to := range sites(d) {
			o.Links = append(o.Links, wan.Override{From: placeSite(d, at), To: to, Change: link.Change{Jitter: &lastMile}})
		}
	}
	w, err := wan.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	g := &wanNetwork{WAN: w, drill: d, base: map[[2]string]link.Shape{}}
	for _, l := range w.Links() {
		g.base[[2]string{l.From, l.To}] = l.Shape
	}
	return g, nil
}

// measuredRTTs reads a drill's matrix and returns, by site name, the RTTs that a virtual run would
// take from it.
func measuredRTTs(path string, sites []wan.Place) (wan.Matrix, error) {
	m, err := virtual.ReadMatrix(path)
	if err != nil {
		return nil, err
	}
	spot := func(p wan.Place) virtual.Spot { return virtual.Spot{At: *p.At, Known: true, Code: p.Code} }
	out := wan.Matrix{}
	for _, from := range sites {
		for _, to := range sites {
			if rtt, ok := m.Measured(spot(from), spot(to)); ok {
				out[[2]string{from.Name, to.Name}] = rtt
			}
		}
	}
	return out, nil
}

// codeOf returns a location's name in the RTT matrix.
func codeOf(d *simulations.Drill, at string) string {
	for i := range d.World.Regions {
		if string(d.World.Regions[i].Name) == at {
			return d.World.Regions[i].At
		}
	}
	return at
}

func (g *wanNetwork) addr(site string, n int) netip.Addr {
	s, err := g.Site(site)
	if err != nil {
		return netip.Addr{}
	}
	return s.Host4(byte(n))
}

// admin returns the admin API address of a site's daemon, which is on the loopback interface of the
// site's namespace. On any other address, the admin API would require TLS and a token.
func (g *wanNetwork) admin(string) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), adminPort)
}

func (g *wanNetwork) command(site, bin string, args []string) (string, []string) {
	cmd := g.Command(site, bin, args...)
	return cmd.Path, cmd.Args[1:]
}

// inject applies a network fault and returns the function that reverts it.
func (g *wanNetwork) inject(f *simulations.Fault) (revertFunc, error) {
	from, to := string(f.Region)+f.Director, ""
	if f.Do == simulations.Partition {
		to = f.To
	}
	if f.Do != simulations.Weather {
		_, err := g.Apply(wan.Order{Do: "cut", From: from, To: to})
		return func(context.Context) error { return g.heal(from, to) }, err
	}
	for pair, base := range g.base {
		if !g.touchesRegion(pair, string(f.Region)) {
			continue
		}
		loss := base.Loss + link.Share(int64(f.Loss)*int64(link.Whole)/1000)
		delay := base.Delay + f.Delay
		if err := g.set(pair, link.Change{Loss: &loss, Delay: &delay}); err != nil {
			return nil, err
		}
	}
	return func(context.Context) error { return g.heal(from, "") }, nil
}

// touchesRegion reports whether a link starts or ends at the region, or at any region if
// region is empty.
func (g *wanNetwork) touchesRegion(pair [2]string, region string) bool {
	for i := range g.drill.World.Regions {
		name := string(g.drill.World.Regions[i].Name)
		if (region == "" || region == name) && slices.Contains(pair[:], name) {
			return true
		}
	}
	return false
}

func (g *wanNetwork) set(pair [2]string, to link.Change) error {
	_, err := g.Apply(wan.Order{Do: "shape", From: pair[0], To: pair[1], OneWay: true, Change: to})
	return err
}

// heal restores links to their initial settings.
func (g *wanNetwork) heal(from, to string) error {
	_, err := g.Apply(wan.Order{Do: "heal", From: from, To: to})
	return err
}

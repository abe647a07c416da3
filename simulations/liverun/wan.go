package liverun

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	virtual "github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// maxLocations limits the client locations on a WAN. Each is a namespace with a link to
// every other site.
const maxLocations = 40

// clientSites returns a site for each distinct location of a drill's clients and resolvers.
func clientSites(d *simulations.Drill) (out []sitePlace) {
	for _, p := range d.Clients.Places {
		if indexOfPlace(out, p.At) < 0 {
			out = append(out, sitePlace{fmt.Sprintf("clients-%d", len(out)), p.At})
		}
	}
	return out
}

func indexOfPlace(sites []sitePlace, at string) int {
	return slices.IndexFunc(sites, func(s sitePlace) bool { return s.at == at })
}

// placeSite returns the site name of a client location.
func placeSite(d *simulations.Drill, place string) string {
	return fmt.Sprintf("clients-%d", indexOfPlace(clientSites(d), place))
}

// wanNetwork runs each site in a network namespace, with latencies derived from the drill's
// locations.
type wanNetwork struct {
	*wan.WAN
	drill   *simulations.Drill
	initial []wan.LinkState
}

func openWAN(ctx context.Context, d *simulations.Drill) (*wanNetwork, error) {
	o := wan.DefaultOptions()
	o.Seed = d.Seed
	for _, s := range slices.Concat(daemonSites(d), clientSites(d)) {
		where, err := d.Locate(s.at)
		if err != nil {
			return nil, err
		}
		o.Sites = append(o.Sites, wan.Place{Name: s.name, Code: codeOf(d, s.at), At: &where})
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
	for _, from := range clientSites(d) {
		for _, to := range daemonSites(d) {
			o.Links = append(o.Links, wan.Override{From: from.name, To: to.name, Change: link.Change{Jitter: &lastMile}})
		}
	}
	w, err := wan.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	return &wanNetwork{WAN: w, drill: d, initial: w.Links()}, nil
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
	from := string(f.Region) + f.Director
	heal := func(context.Context) error {
		_, err := g.Apply(wan.Order{Do: "heal", From: from, To: f.To})
		return err
	}
	if f.Do != simulations.Weather {
		_, err := g.Apply(wan.Order{Do: "cut", From: from, To: f.To})
		return heal, err
	}
	for _, l := range g.initial {
		if !g.touchesRegion(l, f.Region) {
			continue
		}
		loss := l.Shape.Loss + link.Share(int64(f.Loss)*int64(link.Whole)/1000)
		delay := l.Shape.Delay + f.Delay
		if _, err := g.Apply(wan.Order{Do: "shape", From: l.From, To: l.To, OneWay: true, Change: link.Change{Loss: &loss, Delay: &delay}}); err != nil {
			return nil, err
		}
	}
	return heal, nil
}

// touchesRegion reports whether a link starts or ends at the region, or at any region if
// region is empty.
func (g *wanNetwork) touchesRegion(l wan.LinkState, region core.RegionID) bool {
	return slices.ContainsFunc(g.drill.World.Regions, func(r simulations.Region) bool {
		selected := region == "" || region == r.Name
		return selected && slices.Contains([]string{l.From, l.To}, string(r.Name))
	})
}

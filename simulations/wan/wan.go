// Package wan is a wide-area network on one machine: sites that are Linux network
// namespaces, and between them a program that delays, loses and cuts as the world does,
// for drills on live processes. It needs root and no kernel module but tun; tc netem,
// which many kernels lack, is not used.
//
// A site's only way out is a TUN device, from which this process reads IP packets, and
// into which it writes those that have arrived. With a TUN there is no link layer: no
// ARP or neighbour discovery to answer, and no offload to switch off, since the kernel
// sums and cuts packets before it hands them to a program that did not ask otherwise.
//
// Namespaces have no names: they live as long as a process is in them or has them open.
// So whatever ends this process, kill -9 too, leaves nothing behind, worlds can run
// beside each other, and no name is too long.
package wan

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/wan/link"
)

// WAN is an open one: between Open and Close.
type WAN struct {
	log      *slog.Logger
	sites    []Site
	index    map[string]int
	owners   []int // the sites that have further networks
	asOpened [][]link.Shape
	began    time.Time
	fabric   fabric

	mu     sync.Mutex     // over the fields below
	links  [][]*link.Link // by from and to; nil from a site to itself
	flight link.Flight
	until  time.Duration // when who delivers looks again by himself
	clock  Punctuality
}

// Punctuality is how well the machine keeps the network's times. A drill whose packets
// come late has measured the machine.
type Punctuality struct {
	// Delivered are all packets that have arrived, and Late those that did more than
	// [LateBy] after their time; Latest is the most.
	Delivered uint64        `json:"delivered"`
	Late      uint64        `json:"late"`
	Latest    time.Duration `json:"latest"` // ns
}

// LateBy is the error that is not worth a word: a fiftieth of the shortest delay between
// continents, and a tenth of that between neighbouring regions.
const LateBy = time.Millisecond

// String is a sentence.
func (p Punctuality) String() string {
	return fmt.Sprintf("%d packets delivered, %d more than %v late (maximum %v)", p.Delivered, p.Late, LateBy, p.Latest.Round(time.Microsecond))
}

// newWAN is the WAN of the options, without namespaces.
func newWAN(o Options) (*WAN, error) {
	shapes, err := o.shapes()
	if err != nil {
		return nil, fmt.Errorf("wan: %w", err)
	}
	w := &WAN{log: o.Logger, index: make(map[string]int), asOpened: shapes, began: time.Now()}
	for i, p := range o.Sites {
		w.index[p.Name] = i
		site := siteAt(i, p.Name)
		if site.Networks = p.Networks; len(p.Networks) > 0 {
			w.owners = append(w.owners, i)
		}
		w.sites = append(w.sites, site)
		row := make([]*link.Link, len(o.Sites))
		for j, to := range o.Sites {
			if i != j {
				row[j] = link.New(shapes[i][j], o.chance(p.Name, to.Name))
			}
		}
		w.links = append(w.links, row)
	}
	return w, nil
}

// Site is the site with a name.
func (w *WAN) Site(name string) (Site, error) {
	i, known := w.index[name]
	if !known {
		return Site{}, fmt.Errorf("wan: unknown site %q: must be one of %s", name, strings.Join(w.names(), ", "))
	}
	return w.sites[i], nil
}

// Sites are all sites, in the order of the options.
func (w *WAN) Sites() []Site { return slices.Clone(w.sites) }

// sinceBegan is the time that links and flight count in.
func (w *WAN) sinceBegan() time.Duration { return time.Since(w.began) }

// until, where it is no time: whoever delivers is awake, and where there is nothing to
// wait for.
const (
	awake time.Duration = -1
	never time.Duration = 1<<63 - 1
)

// takeLocked takes a packet from a site. It reports whether it arrives before until,
// which is then its arrival: whoever delivers must be told.
func (w *WAN) takeLocked(from int, packet []byte, now time.Duration) (earlier bool) {
	to, ok := w.destination(packet)
	if !ok || to >= len(w.sites) || to == from {
		return false // multicast, or an address of nobody
	}
	l := w.links[from][to]
	fate := l.Send(len(packet), now)
	for range fate.Copies {
		if !w.flight.Add(packet, to, fate.At) {
			l.Refused()
			continue
		}
		if fate.At < w.until {
			w.until, earlier = fate.At, true
		}
	}
	return earlier
}

// dueLocked appends to into what has arrived by now. If that is nothing it sets until to
// the next arrival.
func (w *WAN) dueLocked(now time.Duration, into []link.Parcel) []link.Parcel {
	into = w.flight.Due(now, into)
	for _, p := range into {
		w.clock.Delivered++
		w.clock.Latest = max(w.clock.Latest, now-p.At)
		if now-p.At > LateBy {
			w.clock.Late++
		}
	}
	w.until = awake
	if len(into) == 0 {
		next, ok := w.flight.Next()
		if !ok {
			next = never
		}
		w.until = next
	}
	return into
}

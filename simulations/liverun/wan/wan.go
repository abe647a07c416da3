// Package wan emulates a wide-area network on one machine, for drills on live processes.
// Each site is a Linux network namespace, and this process forwards packets between them
// with delay, loss and partitions. It needs root and the tun module, but not tc netem,
// which many kernels lack.
//
// A site's only external interface is a TUN device. TUN has no link layer, so there is no
// ARP or neighbor discovery to answer. There is no offload to disable either: by default
// the kernel checksums and segments packets before handing them over.
//
// The namespaces are anonymous and exist only while a process is in them or holds them
// open. Even kill -9 therefore leaves nothing behind, several WANs can run at once, and
// site names are not subject to kernel length limits.
package wan

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// WAN is an emulated network. Create it with [Open].
type WAN struct {
	log     *slog.Logger
	sites   []Site
	owners  []int // indexes of the sites with additional networks
	initial [][]link.Shape
	began   time.Time
	fabric  fabric

	mu     sync.Mutex     // guards the fields below
	links  [][]*link.Link // by source and destination; nil on the diagonal
	flight link.Flight
	wakeAt time.Duration // when the delivery loop next wakes
	clock  Punctuality
}

// Punctuality holds delivery timing statistics. Many late packets mean that the machine
// was overloaded and a drill's results are unreliable.
type Punctuality struct {
	// Delivered counts all delivered packets, and Late those more than [LateBy] behind
	// schedule. Latest is the maximum lateness.
	Delivered uint64        `json:"delivered"`
	Late      uint64        `json:"late"`
	Latest    time.Duration `json:"latest"` // ns
}

// LateBy is how far behind schedule a packet may be delivered before it counts as late. It is 2% of
// the shortest delay between continents, and 10% of the delay between neighboring regions.
const LateBy = time.Millisecond

// String formats the statistics as one line.
func (p Punctuality) String() string {
	return fmt.Sprintf("%d packets delivered, %d more than %v late (maximum %v)", p.Delivered, p.Late, LateBy, p.Latest.Round(time.Microsecond))
}

// newWAN builds the sites and links without creating namespaces.
func newWAN(o Options) (*WAN, error) {
	shapes, err := o.shapes()
	if err != nil {
		return nil, fmt.Errorf("wan: %w", err)
	}
	w := &WAN{log: o.Logger, initial: shapes, began: time.Now()}
	for i, p := range o.Sites {
		site := siteAt(i, p.Name)
		if site.Networks = p.Networks; len(p.Networks) > 0 {
			w.owners = append(w.owners, i)
		}
		w.sites = append(w.sites, site)
		row := make([]*link.Link, len(o.Sites))
		for j, to := range o.Sites {
			if i != j {
				row[j] = link.New(shapes[i][j], o.linkRand(p.Name, to.Name))
			}
		}
		w.links = append(w.links, row)
	}
	return w, nil
}

// Site returns the named site.
func (w *WAN) Site(name string) (Site, error) { return findSite(w.sites, name) }

func findSite(sites []Site, name string) (Site, error) {
	var names []string
	for _, site := range sites {
		if site.Name == name {
			return site, nil
		}
		names = append(names, site.Name)
	}
	return Site{}, fmt.Errorf("%w: unknown site %q: must be one of %s", ErrRefused, name, strings.Join(names, ", "))
}

// Sites returns all sites in the order of Options.Sites.
func (w *WAN) Sites() []Site { return slices.Clone(w.sites) }

// elapsed returns the time since the WAN was created, the clock used for all packet
// times.
func (w *WAN) elapsed() time.Duration { return time.Since(w.began) }

// Special values of WAN.wakeAt: awake means that the delivery loop is running, and never means that
// no packet is in flight.
const (
	awake time.Duration = -1
	never time.Duration = 1<<63 - 1
)

// enqueueLocked schedules a packet sent by a site. If the packet is due before w.wakeAt, it
// updates w.wakeAt and returns true, and the caller must rearm the timer.
func (w *WAN) enqueueLocked(from int, packet []byte, now time.Duration) (earlier bool) {
	to, ok := w.destination(packet)
	if !ok || to >= len(w.sites) || to == from {
		return false // multicast or unroutable
	}
	l := w.links[from][to]
	fate := l.Send(len(packet), now)
	for range fate.Copies {
		if !w.flight.Add(packet, to, fate.At) {
			l.Refused()
			continue
		}
		if fate.At < w.wakeAt {
			w.wakeAt, earlier = fate.At, true
		}
	}
	return earlier
}

// dueLocked appends the packets whose arrival time has come to the given slice. If there are none,
// it sets w.wakeAt to the next arrival.
func (w *WAN) dueLocked(now time.Duration, into []link.Parcel) []link.Parcel {
	into = w.flight.Due(now, into)
	for _, p := range into {
		w.clock.Delivered++
		w.clock.Latest = max(w.clock.Latest, now-p.At)
		if now-p.At > LateBy {
			w.clock.Late++
		}
	}
	w.wakeAt = awake
	if len(into) == 0 {
		next, ok := w.flight.Next()
		if !ok {
			next = never
		}
		w.wakeAt = next
	}
	return into
}

package clientstats

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var noon = time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)

// rule is a map defined by a function that also reports operator overrides.
type rule func(netip.Addr) (core.CellID, bool)

func (r *rule) Cell(a netip.Addr) core.CellID         { cell, _ := (*r)(a); return cell }
func (r *rule) Home(a netip.Addr) (core.CellID, bool) { return (*r)(a) }

// home has 10.1.0.0/16 in one cell, 10.2.0.0/16 in another, and so on. An operator has placed 10.1.9.0/24.
var home = mapBy(func(a netip.Addr) (core.CellID, bool) {
	return core.CellID(fmt.Sprint("c", a.As4()[1])), a.As4()[2] == 9
})

func mapBy(r rule) *rule { return &r }

// page returns prefixes with equal request counts for llama, in thousandths.
func page(load int64, rtt core.Micros, units ...string) clients.Page {
	p := clients.Page{Cursor: clients.Cursor{Epoch: 1, Version: 7}, Models: []core.ModelName{"llama"}}
	for _, u := range units {
		p.Blocks = append(p.Blocks, clients.Block{Prefix: netip.MustParsePrefix(u), Loads: []int64{load}, RTT: rtt})
	}
	return p
}

// TestUsesLimitEachPrefix has one caller in a tight loop beside two ordinary ones, while another agent cannot be read.
func TestUsesLimitEachPrefix(t *testing.T) {
	c := New()
	p := page(8000, 0, "10.1.0.0/24", "10.1.1.0/24", "10.1.2.0/24")
	p.Models = append(p.Models, "small")
	p.Blocks[0].Loads = []int64{640_000, 1_920_000}
	c.Take(noon, "eu/a", "eu", p)
	for passed, want := range map[time.Duration][2]int64{0: {18_500, 7500}, clients.HalfLife: {9250, 3750}} {
		uses := c.Sum(noon.Add(passed), []string{"eu/a", "us/a"}, home).Uses
		if got := [2]int64{uses["llama"]["c1"], uses["small"]["c1"]}; got != want {
			t.Errorf("after %v: got %v, want %v", passed, got, want)
		}
	}
}

func TestSum(t *testing.T) {
	c := New()
	said := page(64_000, 20_000, "10.1.0.0/24", "10.1.1.0/24", "10.1.2.0/24", "10.2.0.0/24", "10.3.0.0/16", "0.0.0.0/0", "0.0.0.0/0")
	said.Blocks[6].Country = "DE"
	c.Take(noon, "eu/a", "eu", said)
	both := []string{"eu/a", "us/a"}
	if r := c.Sum(noon, both, home); r.Arrivals != nil || !reflect.DeepEqual(r.Unread, []string{"us/a"}) {
		t.Errorf("with an agent unread: %+v", r)
	}
	c.Take(noon, "us/a", "us", page(64_000, 90_000, "10.1.0.0/24"))
	want := Result{
		Arrivals: map[core.ModelName]map[core.CellID]int64{"llama": {"c1": 4 * 64, "c2": 64, "c3": 64, "DE": 64, core.UnknownCell: 64}},
		Came:     map[core.ModelName]map[core.RegionID]int64{"llama": {"eu": 7 * 64, "us": 64}},
		Uses:     map[core.ModelName]map[core.CellID]int64{"llama": {"c1": 4 * maxPrefixUse, "c2": maxPrefixUse, "c3": 64_000, "DE": 64_000, core.UnknownCell: 64_000}},
		Reaches:  []core.Reach{{Cell: "c1", Region: "eu", RTT: 20_000, Blocks: 2}, {Cell: "c2", Region: "eu", RTT: 20_000, Blocks: 1}},
	}
	if r := c.Sum(noon, both, home); !reflect.DeepEqual(r, want) {
		t.Errorf("sum %+v\nwant %+v", r, want)
	}
	if r := c.Sum(noon.Add(-time.Hour), both, home); !reflect.DeepEqual(r, want) {
		t.Errorf("by a clock that was set back: %+v\nwant %+v", r, want)
	}

	// Small RTT changes are suppressed, large ones are not, and old counts decay.
	later := noon.Add(clients.HalfLife)
	c.Take(later, "us/a", "us", page(0, 0))
	c.Take(later, "eu/a", "eu", page(64_000, 18_500, "10.1.0.0/24", "10.1.1.0/24", "10.1.2.0/24"))
	r := c.Sum(later, both, home)
	if r.Reaches[0].RTT != 20_000 || r.Arrivals["llama"]["c1"] != 3*64+32 || r.Arrivals["llama"]["c2"] != 32 {
		t.Errorf("a minute later: %+v", r)
	}
	c.Take(later, "eu/a", "eu", page(64_000, 9_000, "10.1.0.0/24", "10.1.1.0/24", "10.1.2.0/24"))
	if r = c.Sum(later, both, home); r.Reaches[0].RTT != 9_000 {
		t.Errorf("on a better route: %+v", r.Reaches)
	}

	// A departed agent's counts decay.
	if r = c.Sum(later, []string{"us/a"}, home); r.Arrivals["llama"]["c1"] != 3*64+32 {
		t.Errorf("without one of two: %+v", r)
	}
	later = later.Add(12 * clients.HalfLife)
	c.Take(later, "us/a", "us", page(64_000, 0, "10.1.0.0/24"))
	if r = c.Sum(later, []string{"us/a"}, home); r.Arrivals["llama"]["c1"] != 64 || len(r.Reaches) != 0 {
		t.Errorf("long after it has gone: %+v", r)
	}
	if c.Cursor("eu/a") != (clients.Cursor{}) || c.Cursor("us/a").Version != 7 {
		t.Error("the cursors are wrong")
	}
}

// TestLowRTTIsNotMissing checks that a 1 ms RTT is not mistaken for a missing one.
func TestLowRTTIsNotMissing(t *testing.T) {
	c := New()
	c.Take(noon, "eu/a", "eu", page(64_000, 1_000, "10.1.0.0/24", "10.1.1.0/24", "10.1.2.0/24"))
	want := []core.Reach{{Cell: "c1", Region: "eu", RTT: 1_000, Blocks: 2}}
	if r := c.Sum(noon, []string{"eu/a"}, home); !reflect.DeepEqual(r.Reaches, want) {
		t.Errorf("%+v, want %+v", r.Reaches, want)
	}
}

// TestIdleNetworkRTTRetention checks that idle networks' RTTs are kept for a day unless active networks need the space.
func TestIdleNetworkRTTRetention(t *testing.T) {
	c, there := New(), []string{"eu/a"}
	c.Take(noon, "eu/a", "eu", page(64_000, 9_000, "10.1.0.0/24", "10.1.1.0/24", "10.1.2.0/24"))
	for hours, want := range map[int]int{0: 1, 1: 1, 23: 1, 25: 0} {
		again := New()
		again.Take(noon, "eu/a", "eu", page(64_000, 9_000, "10.1.0.0/24", "10.1.1.0/24", "10.1.2.0/24"))
		if r := again.Sum(noon.Add(time.Duration(hours)*time.Hour), there, home); len(r.Reaches) != want {
			t.Errorf("%d hours later %+v is known", hours, r.Reaches)
		}
	}
	var crowd []string
	for i := range maxBlocks {
		crowd = append(crowd, fmt.Sprintf("10.%d.%d.0/24", 100+i>>8, i&0xff))
	}
	c.Sum(noon.Add(time.Hour), there, home)
	c.Take(noon.Add(time.Hour), "eu/a", "eu", page(64_000, 9_000, crowd...))
	if r := c.Sum(noon.Add(time.Hour), there, home); len(c.agents["eu/a"].blocks) != maxBlocks || r.Came["llama"]["eu"] != 64*maxBlocks {
		t.Errorf("%d blocks are held, and %d requests of the %d that came", len(c.agents["eu/a"].blocks), r.Came["llama"]["eu"], 64*maxBlocks)
	}
}

// flat is a latency model with minimum RTTs of 60 ms for c1 and 9 ms for c2. Within 10 ms a network is at a
// region. Any second measurement corroborates that, except 66 ms, which rules it out.
type flat struct{}

func (flat) Least(cell core.CellID, _ core.RegionID) core.Micros {
	return map[core.CellID]core.Micros{"c1": 60_000, "c2": 9_000}[cell]
}

func (flat) Beside(cell core.CellID, trips []core.Reach) (region core.RegionID, agreed bool) {
	for _, t := range trips {
		if t.RTT == 66_000 {
			return "", false
		}
		if t.RTT <= 10_000 && t.RTT < (flat{}).Least(cell, t.Region) {
			region = t.Region
		}
	}
	return region, region != "" && len(trips) > 1
}

// TestMisplaced reports RTTs for networks of c1 every ten seconds and checks which are relocated.
func TestMisplaced(t *testing.T) {
	const one = "10.1.0.0/24"
	const second, minute = time.Second, time.Minute
	type step struct {
		eu, us core.Micros // RTT from then on; -1 removes it
		want   string
	}
	for name, steps := range map[string]map[time.Duration]step{
		"only one region's report":            {0: {us: 5_000, want: "us"}, 60 * minute: {want: "us"}},
		"two agree":                           {0: {eu: 170_000, us: 5_000, want: "us"}, 10 * second: {want: "us"}, 20 * second: {want: "us moved"}, 60 * minute: {want: "us moved"}},
		"too briefly":                         {0: {eu: 170_000, us: 5_000, want: "us"}, 10 * second: {us: 80_000, want: ""}, 20 * second: {us: 5_000, want: "us"}, 30 * second: {want: "us"}, 40 * second: {want: "us moved"}},
		"only the new region keeps measuring": {0: {eu: 170_000, us: 5_000, want: "us"}, 20 * second: {want: "us moved"}, minute: {eu: -1, want: "us moved"}, 1000 * minute: {want: "us moved"}},
		"no region keeps measuring":           {0: {eu: 170_000, us: 5_000, want: "us"}, 20 * second: {want: "us moved"}, minute: {eu: -1, us: -1, want: "us moved"}, 1400 * minute: {want: "us moved"}, 1500 * minute: {want: ""}},
		"ruled out for a moment, then later": {
			0: {eu: 170_000, us: 5_000, want: "us"}, minute: {eu: 66_000, want: "us moved"}, 5 * minute: {eu: 170_000, want: "us moved"},
			20 * minute: {eu: 66_000, want: "us moved"}, 24 * minute: {want: "us moved"}, 25 * minute: {want: ""},
		},
		"another region opens beside it": {0: {eu: 170_000, us: 5_000, want: "us"}, minute: {eu: 3_000, us: 20_000, want: "us moved"}, 5 * minute: {want: "us moved"}, 6 * minute: {want: "eu moved"}},
	} {
		t.Run(name, func(t *testing.T) {
			c, now := New(), map[core.RegionID]core.Micros{}
			for at := time.Duration(0); at <= 1500*minute; at += 10 * second {
				step, randomPage := steps[at]
				for id, rtt := range map[core.RegionID]core.Micros{"eu": step.eu, "us": step.us} {
					if rtt != 0 {
						now[id] = rtt
					}
					delete(c.agents, string(id))
					if now[id] > 0 {
						c.Take(noon, string(id), id, page(64_000, now[id], one))
					}
				}
				got := ""
				for _, x := range c.Misplaced(noon.Add(at), home, flat{}) {
					if got += string(x.Region); x.Moved {
						got += " moved"
					}
				}
				if randomPage && got != step.want {
					t.Errorf("after %v: %q, want %q", at, got, step.want)
				}
			}
		})
	}
}

// TestRelocationLimits checks the override exemption, the per-region limit and persistence.
func TestRelocationLimits(t *testing.T) {
	c, units := New(), []string{"10.1.9.0/24", "10.2.0.0/24"}
	for i := range 300 {
		units = append(units, fmt.Sprintf("10.1.%d.0/24", 10+i%200), fmt.Sprintf("10.21.%d.0/24", i%200))
	}
	c.Take(noon, "eu/a", "eu", page(64_000, 170_000, units...))
	c.Take(noon, "us/a", "us", page(64_000, 5_000, units...))
	far := mapBy(func(a netip.Addr) (core.CellID, bool) {
		if cell, declared := home.Home(a); cell != "c21" {
			return cell, declared
		}
		return "c1", false
	})
	c.Misplaced(noon, far, flat{})
	var moved []Misplaced
	for _, x := range c.Misplaced(noon.Add(moveDelay), far, flat{}) {
		if x.Moved {
			moved = append(moved, x)
		}
		if x.Network.String() == units[0] {
			t.Error("a network is misplaced that the operator has placed")
		}
	}
	if len(moved) != maxMoved {
		t.Errorf("%d networks are moved, want %d", len(moved), maxMoved)
	}
	later := New()
	later.Recall(Memory{Misplaced: moved})
	if again := later.Misplaced(noon.Add(revertDelay+time.Minute), far, flat{}); len(again) != maxMoved || !again[0].Moved {
		t.Errorf("after a restart %d are", len(again))
	}
}

// TestReader reads a real table over TLS, while another agent does not answer.
func TestReader(t *testing.T) {
	table := clients.New(noon)
	for range 200 {
		table.Arrived(noon, netip.MustParseAddr("10.1.0.1"), "llama", 5_000)
	}
	s := httptest.NewTLSServer(clients.Handler(table, func() time.Time { return noon }))
	defer s.Close()
	trust := s.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	trust.ServerName = "example.com"
	r := NewReader(Options{
		Agents: func() []Agent { return []Agent{{"eu/a", "eu"}, {"us/a", "us"}} },
		Dial: func(ctx context.Context, name string) (net.Conn, error) {
			if name != "eu/a" {
				return nil, errors.New("not there")
			}
			return (&tls.Dialer{Config: trust}).DialContext(ctx, "tcp", s.Listener.Addr().String())
		},
		Map: func() Corrected { return home }, Earth: func() Earth { return flat{} }, Now: func() time.Time { return noon }, Log: slog.New(slog.DiscardHandler),
	})
	r.every = time.Millisecond
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- r.Run(ctx) }()
	rhumbtest.Eventually(t, time.Minute, func() bool { r.mu.Lock(); defer r.mu.Unlock(); return r.collector.Cursor("eu/a").Version == 200 }, "the table is read")
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if got := r.collector.agents["eu/a"].blocks; len(got) != 1 || got[0].rtt != 5_000 || len(got[0].loads) != 1 || got[0].loads[0].requests != 200_000 {
		t.Errorf("read %+v", got)
	}
}

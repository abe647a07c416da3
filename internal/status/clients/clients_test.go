package clients_test

import (
	"fmt"
	"net"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

var noon = time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)

// arrive counts some requests of an address.
func arrive(t *clients.Table, now time.Time, from string, model core.ModelName, times int) {
	for range times {
		t.Arrived(now, netip.MustParseAddr(from), model, 12_000)
	}
}

// formatPage formats a page with the loads and RTT of each prefix.
func formatPage(p clients.Page) map[string]string {
	out := map[string]string{}
	for _, b := range p.Blocks {
		text := ""
		for i, n := range b.Loads {
			text += fmt.Sprintf("%s %d ", p.Models[i], n)
		}
		out[strings.TrimSpace(b.Prefix.String()+" "+string(b.Country))] = text + fmt.Sprint(b.RTT)
	}
	return out
}

func equal(t *testing.T, got, want map[string]string) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
}

// TestLowTrafficPrefixesAreAggregated checks that prefixes with fewer than ten requests are
// reported only in aggregate.
func TestLowTrafficPrefixesAreAggregated(t *testing.T) {
	table := clients.New(noon)
	arrive(table, noon, "192.0.2.1", "llama", 6)
	arrive(table, noon, "192.0.2.77", "llama", 6) // one /24
	arrive(table, noon, "198.51.100.1", "llama", 9)
	arrive(table, noon, "198.51.7.1", "mistral", 3) // one /16
	arrive(table, noon, "203.0.113.1", "llama", 1)
	arrive(table, noon, "2001:db8:1:2::1", "llama", 10)
	arrive(table, noon, "2001:db8:2::1", "llama", 9)
	page := table.Since(noon, clients.Cursor{})
	want := map[string]string{
		"192.0.2.0/24": "llama 12000 12000", "198.51.0.0/16": "llama 9000 mistral 3000 0", "0.0.0.0/0": "llama 1000 0",
		"2001:db8:1::/48": "llama 10000 12000", "::/0": "llama 9000 0",
	}
	equal(t, formatPage(page), want)

	// Only changed entries are sent again, with their decayed counts.
	arrive(table, noon.Add(clients.HalfLife), "192.0.2.1", "llama", 2)
	equal(t, formatPage(table.Since(noon.Add(clients.HalfLife), page.Cursor)), map[string]string{"192.0.2.0/24": "llama 8000 12000"})
	again := clients.New(noon.Add(time.Second))
	arrive(again, noon, "192.0.2.1", "llama", 10)
	equal(t, formatPage(again.Since(noon, page.Cursor)), map[string]string{"192.0.2.0/24": "llama 10000 12000"})

	table.Forget(noon.Add(25 * time.Hour))
	equal(t, formatPage(table.Since(noon.Add(25*time.Hour), clients.Cursor{})), map[string]string{})
}

// TestLowTrafficIsMergedByCountry checks that low-traffic aggregates are merged by
// country.
func TestLowTrafficIsMergedByCountry(t *testing.T) {
	table := clients.New(noon)
	table.Locate(func(a netip.Addr) core.CellID {
		if a.Is6() {
			return core.UnknownCell
		}
		return map[byte]core.CellID{10: "DE", 20: "FR"}[a.As4()[0]]
	})
	for i := range 4 {
		arrive(table, noon, fmt.Sprintf("10.%d.1.1", i), "llama", 3)
		arrive(table, noon, fmt.Sprintf("2001:db%d::1", i), "llama", 3)
	}
	arrive(table, noon, "20.1.1.1", "llama", 9)
	arrive(table, noon, "10.9.1.1", "llama", 10)
	equal(t, formatPage(table.Since(noon, clients.Cursor{})), map[string]string{
		"10.9.1.0/24": "llama 10000 12000", "0.0.0.0/0 DE": "llama 12000 0", "0.0.0.0/0": "llama 9000 0", "::/0": "llama 12000 0",
	})
}

// TestMemoryIsBounded checks that eviction preserves totals and keeps the
// busiest prefixes exact.
func TestMemoryIsBounded(t *testing.T) {
	table := clients.New(noon)
	arrive(table, noon, "192.0.2.1", "llama", 5000)
	const others = 25_000
	for i := range others {
		a := netip.AddrFrom4([4]byte{byte(1 + i>>16), byte(i >> 8), byte(i), 1})
		table.Arrived(noon, a, "llama", 0)
	}
	var sum int64
	blocks, exact := 0, int64(0)
	for cursor, more := (clients.Cursor{}), true; more; {
		page := table.Since(noon, cursor)
		cursor, more = page.Cursor, page.More
		for _, b := range page.Blocks {
			sum += b.Loads[0]
			blocks++
			if b.Prefix.String() == "192.0.2.0/24" {
				exact = b.Loads[0]
			}
		}
	}
	if exact != 5_000_000 || sum != (5000+others)*1000 {
		t.Errorf("busiest prefix has %d, total is %d", exact, sum)
	}
	if blocks > 1000 {
		t.Errorf("%d prefixes reported, but only one has enough requests", blocks)
	}
}

// TestRead checks paging over HTTP and the rejection of invalid pages.
func TestRead(t *testing.T) {
	table := clients.New(noon)
	for i := range 3000 {
		arrive(table, noon, fmt.Sprintf("10.%d.%d.1", i>>8, i&0xff), "llama", 10)
	}
	s := httptest.NewServer(clients.Handler(table, func() time.Time { return noon }))
	defer s.Close()
	all := map[string]string{}
	var cursor clients.Cursor
	for pages := 1; ; pages++ {
		page, err := clients.Read(t.Context(), s.Client(), s.URL, cursor)
		if err != nil {
			t.Fatal(err)
		}
		for prefix, text := range formatPage(page) {
			all[prefix] = text
		}
		if cursor = page.Cursor; !page.More {
			if pages != 2 || len(all) != 3000 {
				t.Errorf("%d blocks in %d pages, want 3000 in 2", len(all), pages)
			}
			break
		}
	}
	if _, err := clients.Read(t.Context(), s.Client(), s.URL+"/elsewhere", cursor); err == nil {
		t.Error("read where there is no table")
	}
}

// TestRTT reads a connection's RTT from the kernel.
func TestRTT(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	out, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = out.Close() }()
	if rtt := clients.RTT(out); rtt < 1 || rtt > 1_000_000 {
		t.Errorf("loopback is %d µs away", rtt)
	}
	here, there := net.Pipe()
	defer func() { _, _ = here.Close(), there.Close() }()
	if rtt := clients.RTT(here); rtt != 0 {
		t.Errorf("a pipe is %d µs away", rtt)
	}
}

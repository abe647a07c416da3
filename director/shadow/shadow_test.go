package shadow

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// balancer is a fake DNS service keyed on the client's second and third byte. It splits Europe evenly, gives Asia
// a foreign address, and has nothing for Africa.
type balancer struct{}

func (balancer) Generation() uint64 { return 1 }

func (balancer) Prefetch([]netip.Addr) {}

func (balancer) ReplyDelay() time.Duration { return 0 }

func (balancer) Lookup(_ string, client dnsserver.Client) (*dnsserver.Answer, uint8, dnsserver.Result) {
	at := client.Prefix.Addr().As4()
	addr := map[byte]string{1: "192.0.2.1", 2: "192.0.2.1", 3: "198.51.100.9"}[at[1]]
	if at[1] == 1 && at[2]%2 == 1 {
		addr = "192.0.2.2"
	}
	if addr == "" {
		return nil, 24, dnsserver.NotFound
	}
	return &dnsserver.Answer{TTL: time.Minute, Targets: []dnsserver.Target{{Addrs: []netip.Addr{netip.MustParseAddr(addr)}}}}, 24, dnsserver.Found
}

// balance serves example.com by a balancer until the test ends.
func balance(t *testing.T) netip.AddrPort {
	t.Helper()
	o := dnsserver.DefaultOptions()
	o.Zone.Name, o.Zone.NS = "example.com", []dnsserver.NameServer{{Name: "ns1", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}}
	o.Listen, o.Answerer = []string{"127.0.0.1:0"}, balancer{}
	server, err := dnsserver.New(o)
	if err == nil {
		err = server.Bind(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- server.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return server.Addrs()[0]
}

// fleet returns a director's routing of four cells over two regions.
func fleet() *Answers {
	far := map[string]float64{"eu": 10, "us": 90}
	networks := func(place, n int) (out []Network) {
		for i := range n {
			out = append(out, Network{Client: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(place), byte(i), 0}), 24)})
		}
		return out
	}
	return &Answers{
		Regions: map[string][]netip.Addr{"eu": {netip.MustParseAddr("192.0.2.1")}, "us": {netip.MustParseAddr("192.0.2.2")}},
		Cells: []Cell{
			{Cell: "GB", People: 60, Requests: 10, Networks: networks(1, 4), Would: map[string]float64{"eu": 0.75, "us": 0.25}, Away: far},
			{Cell: "US", People: 30, Requests: 90, Networks: networks(2, 1), Would: map[string]float64{"us": 1}, Away: map[string]float64{"eu": 90, "us": 20}},
			{Cell: "JP", People: 9, Networks: networks(3, 1), Would: map[string]float64{"us": 1}, Away: far},
			{Cell: "KE", People: 1, Networks: networks(4, 1), Would: map[string]float64{"eu": 1}, Away: far},
		},
	}
}

// TestAsk compares a fleet with the fake service. They send a quarter and half of Britain to America, so 15% of
// all clients move.
func TestAsk(t *testing.T) {
	a := fleet()
	if err := a.Ask(t.Context(), Question{Name: "chat.example.com", Servers: []netip.AddrPort{balance(t)}}); err != nil {
		t.Fatal(err)
	}
	text := a.String()
	for _, want := range []string{
		"Of all people, 45 % would keep their region, 45 % would get a nearer one (by 73 ms on average), and 0 % a farther one (by 0 ms).\nFor 10 % the existing answer is not a region",
		"Of all recent requests, 8 % would keep their region, 92 % would get a nearer one (by 70 ms",
		"eu     us        30.0 %  90.0 %    -70 ms",
		"other  us        9.0 %   0.0 %     ?",
		"GB     us            eu        15.0 %  2.5 %     -80 ms", "198.51.100.9", "NXDOMAIN",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	if a.Blind || a.Unanswered != 0 || !strings.Contains(fmt.Sprint(a.Pairs), "eu us 0.3 0.9 -70 true") {
		t.Errorf("%+v", a)
	}
}

// TestSent checks that a split cell counts toward each of its regions.
func TestSent(t *testing.T) {
	if sent := fleet().Sent(); fmt.Sprintf("%.2f %.2f", sent["eu"], sent["us"]) != "0.46 0.54" {
		t.Errorf("%v", sent)
	}
}

// TestComparisonWithoutAnswers: without a single answer there is nothing to compare.
func TestComparisonWithoutAnswers(t *testing.T) {
	err := fleet().Ask(t.Context(), Question{Name: "chat.example.com", Servers: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:1")}})
	if err == nil || !strings.Contains(err.Error(), "127.0.0.1:1") {
		t.Errorf("%v", err)
	}
}

// TestLeast checks that as few clients as possible are counted as moving.
func TestLeast(t *testing.T) {
	half := map[string]float64{"eu": 0.5, "us": 0.5}
	for _, tt := range []struct {
		from, to map[string]float64
		want     string
	}{
		{half, half, "eu eu 0.50, us us 0.50, "},
		{half, map[string]float64{"ap": 1}, "eu ap 0.50, us ap 0.50, "},
		{map[string]float64{"eu": 1}, map[string]float64{"eu": 0.25, "us": 0.25, "ap": 0.5}, "eu eu 0.25, eu ap 0.50, eu us 0.25, "},
		{map[string]float64{"a": 0.1, "b": 0.2, "c": 0.7}, map[string]float64{"a": 0.1, "b": 0.2, "c": 0.7}, "a a 0.10, b b 0.20, c c 0.70, "},
	} {
		got := ""
		for _, m := range minimalMoves(tt.from, tt.to) {
			got += fmt.Sprintf("%s %s %.2f, ", m.Today, m.Would, m.People)
		}
		if got != tt.want {
			t.Errorf("from %v to %v: %s, want %s", tt.from, tt.to, got, tt.want)
		}
	}
}

// TestShadow checks that comparisons start once a plan exists, repeat with current routing, and update the
// metrics.
func TestShadow(t *testing.T) {
	registry, turns := prometheus.NewRegistry(), 0
	o := Options{Name: "chat.example.com", Servers: []netip.AddrPort{balance(t)}, Every: 10 * time.Millisecond}
	s := NewShadow(o, func(turn int) (*Answers, error) {
		if turns = turn; turn > 1 {
			return nil, errors.New("no more")
		}
		return fleet(), nil
	}, func(c *Cell) {
		if c.Cell == "US" && turns == 1 {
			c.Would = map[string]float64{"eu": 1}
		}
	}, slog.New(slog.DiscardHandler), registry)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	alike := func() float64 {
		return testutil.ToFloat64(s.metrics.share.WithLabelValues("requests", "eu", "eu"))
	}
	rhumbtest.Eventually(t, 20*time.Second, func() bool { return s.Last() != nil && alike() > 0.9 }, "the second comparison has America's clients stay in Europe")
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if n := testutil.ToFloat64(s.metrics.questions.WithLabelValues("answered")); n != 14 {
		t.Errorf("queried %v networks, want twice 7", n)
	}
}

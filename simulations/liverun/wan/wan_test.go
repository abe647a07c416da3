package wan

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

const ms = time.Millisecond

func ptr[T any](v T) *T { return &v }

// threeSites returns two sites with coordinates and a third that is only in the matrix.
func threeSites() Options {
	o := DefaultOptions()
	o.Sites = []Place{
		{Name: "us-east", Code: "aws/us-east-1", At: &core.Location{Lat: 38_940_000, Lon: -77_450_000}},
		{Name: "eu-west", Code: "aws/eu-west-1", At: &core.Location{Lat: 53_350_000, Lon: -6_260_000}},
		{Name: "moon"},
	}
	o.Matrix = Matrix{{"moon", "us-east"}: 2560 * ms, {"moon", "eu-west"}: 2562 * ms}
	return o
}

func TestShapes(t *testing.T) {
	o := threeSites()
	o.All = link.Change{Jitter: ptr(ms), Loss: ptr(link.Share(1000))}
	o.Links = []Override{
		{From: "us-east", To: "eu-west", Change: link.Change{Loss: ptr(link.Share(0))}},
		{From: "eu-west", To: "us-east", OneWay: true, Change: link.Change{Rate: ptr(link.Rate(1000))}},
	}
	shapes, err := o.shapes()
	if err != nil {
		t.Fatal(err)
	}
	if d := shapes[0][1].Delay; d < 45*ms || d > 60*ms || d != shapes[1][0].Delay {
		t.Errorf("Virginia to Ireland: %v by estimate", d) // 5,500 km: 105 ms there and back
	}
	want := link.Shape{Delay: 1281 * ms, Jitter: ms, Loss: 1000}
	if shapes[1][2] != want || shapes[2][1] != want {
		t.Errorf("eu-west to moon: %v and %v", shapes[1][2], shapes[2][1])
	}
	if a, b := shapes[0][1], shapes[1][0]; a.Loss != 0 || a.Rate != 0 || b.Loss != 0 || b.Rate != 1000 || b.Jitter != ms {
		t.Errorf("overrides: %v and %v", a, b)
	}
	o.Matrix[[2]string{"aws/us-east-1", "aws/eu-west-1"}] = 70 * ms
	if shapes, err = o.shapes(); err != nil || shapes[0][1].Delay != 35*ms {
		t.Errorf("by the code: %v, %v", shapes[0][1], err)
	}
}

// prefixes returns a list of one additional network.
func prefixes(n string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(n)} }

func TestOptionsRefused(t *testing.T) {
	tests := []struct {
		name   string
		change func(*Options)
		want   string
	}{
		{"one site", func(o *Options) { o.Sites = o.Sites[:1] }, "1 sites configured: must be 2 to 254"},
		{"invalid name", func(o *Options) { o.Sites[0].Name = "US East" }, `"US East"`},
		{"twice", func(o *Options) { o.Sites[0].Name = "moon" }, "duplicate site moon"},
		{"no location", func(o *Options) { o.Matrix = nil }, "us-east to moon: unknown delay"},
		{"no such site", func(o *Options) { o.Links = []Override{{From: "us-east", To: "mars"}} }, `unknown site "mars"`},
		{"to itself", func(o *Options) { o.Links = []Override{{From: "moon", To: "moon"}} }, "moon has no link to itself"},
		{"overlapping networks", func(o *Options) {
			o.Sites[0].Networks, o.Sites[2].Networks = prefixes("133.242.7.0/24"), prefixes("133.242.0.0/16")
		}, "133.242.0.0/16 overlaps 133.242.7.0/24"},
		{"host bits set", func(o *Options) { o.Sites[0].Networks = prefixes("133.242.7.9/16") }, "without host bits"},
		{"reserved network", func(o *Options) { o.Sites[0].Networks = prefixes("198.0.0.0/8") }, "is reserved"},
		{"negative delay", func(o *Options) { o.All.Delay = ptr(-ms) }, "delay -1ms: must be 0s to"},
	}
	for _, test := range tests {
		o := threeSites()
		test.change(&o)
		if _, err := newWAN(o); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v", test.name, err)
		}
	}
	o := threeSites()
	o.Matrix = nil
	o.All.Delay = ptr(ms)
	if _, err := newWAN(o); err != nil {
		t.Errorf("a global delay should not require locations: %v", err)
	}
}

func TestReadMatrix(t *testing.T) {
	m, err := ReadMatrix(strings.NewReader("from,to,rtt_ms\na,b,80.5\nb,c,0\nc,b,10\n"))
	if err != nil {
		t.Fatal(err)
	}
	for pair, want := range map[[2]string]time.Duration{{"a", "b"}: 80500 * time.Microsecond, {"b", "a"}: 80500 * time.Microsecond, {"b", "c"}: 0, {"c", "b"}: 10 * ms} {
		if got, ok := m.RTT(pair[0], pair[1]); !ok || got != want {
			t.Errorf("%v: %v %v", pair, got, ok)
		}
	}
	if _, ok := m.RTT("a", "c"); ok {
		t.Error("a and c were never measured")
	}
	for text, want := range map[string]string{
		"":                           "columns from,to,rtt_ms",
		"from,to,rtt_ms\na,b\n":      "line 2",
		"from,to,rtt_ms\na,b,fast\n": `line 2: RTT in column 3: "fast" is not a number`,
		"from,to,rtt_ms\na,b,-1\n":   "must be a non-negative number",
		"from,to,rtt_ms\na,b,NaN\n":  "must be a non-negative number",
		"from,to,rtt_ms\na,b,80\nc,d,1\na,b,90\n": "line 4: duplicate entry for a to b",
	} {
		if _, err := ReadMatrix(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// packetTo returns a bare IP header with the given destination.
func packetTo(to netip.Addr) []byte {
	if to.Is4() {
		b := make([]byte, 20)
		b[0] = 4 << 4
		copy(b[16:], to.AsSlice())
		return b
	}
	b := make([]byte, 40)
	b[0] = 6 << 4
	copy(b[24:], to.AsSlice())
	return b
}

func TestDestination(t *testing.T) {
	o := threeSites()
	o.Sites[1].Networks = []netip.Prefix{netip.MustParsePrefix("133.242.0.0/16"), netip.MustParsePrefix("2001:db8:7::/48")}
	w, err := newWAN(o)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range []string{"133.242.7.9", "2001:db8:7::9"} {
		if got, ok := w.destination(packetTo(netip.MustParseAddr(a))); !ok || got != 1 {
			t.Errorf("%s is of site %d, %v", a, got, ok)
		}
	}
	for i := range MaxSites {
		s := siteAt(i, "x")
		for _, a := range []netip.Addr{s.Addr4(), s.Addr6(), s.Host4(254), s.Host6(255)} {
			if got, ok := w.destination(packetTo(a)); !ok || got != i {
				t.Fatalf("%v is of site %d, got %d %v", a, i, got, ok)
			}
		}
		if !s.Net4.Contains(s.Host4(7)) || !s.Net6.Contains(s.Host6(7)) {
			t.Fatalf("%v is not in itself", s)
		}
	}
	for _, a := range []string{"198.18.0.1", "198.19.1.1", "10.0.0.1", "ff02::2", "2001:2:0:0::1", "2001:2:0:100::1", "2001:db8::1"} {
		if got, ok := w.destination(packetTo(netip.MustParseAddr(a))); ok {
			t.Errorf("%s is of site %d", a, got)
		}
	}
	for _, b := range [][]byte{nil, {0x45}, make([]byte, 60), packetTo(netip.MustParseAddr("198.18.1.1"))[:19], packetTo(netip.MustParseAddr("2001:2:0:1::1"))[:39]} {
		if got, ok := w.destination(b); ok {
			t.Errorf("%v is for site %d", b, got)
		}
	}
}

// TestPacketDeliveryTimes sends packets in virtual time and takes them when they are due.
func TestPacketDeliveryTimes(t *testing.T) {
	o := threeSites()
	o.All.Delay = ptr(40 * ms)
	w, err := newWAN(o)
	if err != nil {
		t.Fatal(err)
	}
	if w.dueLocked(0, nil); w.wakeAt != never {
		t.Errorf("nothing to do until %v", w.wakeAt)
	}
	moon, east := packetTo(w.sites[2].Addr6()), packetTo(w.sites[0].Addr4())
	if !w.enqueueLocked(0, moon, 0) {
		t.Error("the first packet did not rearm the timer")
	}
	due := w.dueLocked(10*ms, make([]link.Parcel, 0, 4))
	if len(due) != 0 || w.wakeAt != 40*ms {
		t.Errorf("%d due, next %v", len(due), w.wakeAt)
	}
	if w.enqueueLocked(1, east, 20*ms) {
		t.Error("a later packet rearmed the timer")
	}
	w.enqueueLocked(0, packetTo(w.sites[0].Addr4()), 20*ms)                // to itself
	w.enqueueLocked(0, packetTo(netip.MustParseAddr("198.18.9.1")), 20*ms) // unroutable
	due = w.dueLocked(60*ms, due)
	if len(due) != 2 || due[0].To != 2 || due[1].To != 0 || due[0].At != 40*ms || due[1].At != 60*ms {
		t.Fatalf("due: %+v", due)
	}
	if w.enqueueLocked(0, moon, 60*ms) {
		t.Error("timer rearmed while the delivery loop is running")
	}
	if want := (Punctuality{Delivered: 2, Late: 1, Latest: 20 * ms}); w.State().Clock != want {
		t.Errorf("%v, want %v", w.State().Clock, want)
	}
}

func TestApply(t *testing.T) {
	w, err := newWAN(threeSites())
	if err != nil {
		t.Fatal(err)
	}
	apply := func(o Order, want int) {
		t.Helper()
		if got, err := w.Apply(o); err != nil || len(got) != want {
			t.Errorf("%+v: %d links, %v; want %d", o, len(got), err, want)
		}
	}
	cuts := func() string {
		var b strings.Builder
		for _, l := range w.Links() {
			if l.Shape.Cut {
				b.WriteString(l.From + ">" + l.To + " ")
			}
		}
		return b.String()
	}
	apply(Order{Do: "cut", From: "us-east", To: "moon", OneWay: true}, 1)
	if got := cuts(); got != "us-east>moon " {
		t.Error(got)
	}
	apply(Order{Do: "cut", From: "eu-west"}, 4)
	if got := cuts(); got != "us-east>eu-west us-east>moon eu-west>us-east eu-west>moon moon>eu-west " {
		t.Error(got)
	}
	apply(Order{Do: "heal", From: "eu-west", OneWay: true}, 2)
	apply(Order{Do: "shape", Change: link.Change{Loss: ptr(link.Share(5000))}}, 6)
	if got := cuts(); got != "us-east>eu-west us-east>moon moon>eu-west " {
		t.Error(got)
	}
	for want, o := range map[string]Order{
		`unknown site "mars": must be one of us-east, eu-west, moon`: {Do: "cut", From: "us-east", To: "mars"},
		"moon has no link to itself":                                 {Do: "cut", From: "moon", To: "moon"},
		`unknown command "mend"`:                                     {Do: "mend"},
		"delay 1h0m0s: must be 0s to":                                {Do: "shape", Change: link.Change{Delay: ptr(time.Hour)}},
	} {
		if _, err := w.Apply(o); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", o, err)
		}
	}
	apply(Order{Do: "heal"}, 6)
	for _, l := range w.Links() {
		index := func(name string) int { return slices.IndexFunc(w.sites, func(s Site) bool { return s.Name == name }) }
		if s := w.initial[index(l.From)][index(l.To)]; l.Shape != s {
			t.Errorf("%s to %s: %v, opened with %v", l.From, l.To, l.Shape, s)
		}
	}
}

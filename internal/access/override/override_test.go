package override

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// noon is when these tests begin.
var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// newOverride builds a one-hour override issued some minutes after noon, whose owner
// had seen others up to minute seen (0 for none).
func newOverride(owner string, minute, seen int, o Override) Override {
	o.Owner, o.Reason, o.At = owner, "why not", Next(noon.Add(time.Duration(minute)*time.Minute), 0)
	if seen > 0 {
		o.Seen = Next(noon.Add(time.Duration(seen)*time.Minute), 0)
	}
	if !o.Lifts {
		o.Expires = o.At.Time().Add(time.Hour)
	}
	return o
}

var (
	drain   = Override{Do: Drain, Region: "eu"}
	undrain = Override{Do: Drain, Region: "eu", Lifts: true}
	half    = Override{Do: Weight, Region: "eu", Weight: 500}
	tenth   = Override{Do: Weight, Region: "eu", Weight: 100}
	llama   = Override{Do: Pin, Model: "llama", Region: "eu"}
	office  = Override{Do: Pin, Clients: netip.MustParsePrefix("192.0.2.0/24"), Region: "us"}
	freeze  = Override{Do: Freeze}
)

// TestStand checks conflict resolution.
func TestStand(t *testing.T) {
	for _, tt := range []struct {
		name   string
		minute int
		words  []Override
		holds  string // active overrides and their owners, by subject
		lost   string // losing overrides and their winners
	}{
		{"nothing", 0, nil, "", ""},
		{"a drain", 5, []Override{newOverride("a", 1, 0, drain)}, "a drain eu", ""},
		{"it expires", 61, []Override{newOverride("a", 1, 0, drain)}, "", ""},
		{"an operator removes it", 5, []Override{newOverride("a", 1, 0, drain), newOverride("b", 2, 1, undrain)}, "", ""},
		{"its owner ends it", 5, []Override{newOverride("a", 1, 0, drain), newOverride("a", 2, 1, undrain)}, "", ""},
		{"drained again", 5, []Override{newOverride("a", 1, 0, drain), newOverride("b", 2, 1, undrain), newOverride("a", 3, 2, drain)}, "a drain eu", ""},
		{"removed by an operator who had not seen it", 5, []Override{newOverride("a", 1, 0, drain), newOverride("b", 3, 1, undrain), newOverride("c", 2, 1, drain)}, "c drain eu", "b undrain eu < c"},
		{"two drains, one of them ended", 5, []Override{newOverride("a", 1, 0, drain), newOverride("b", 2, 0, drain), newOverride("c", 3, 1, undrain)}, "b drain eu", "c undrain eu < b"},
		{"weights of two operators who see each other's", 5, []Override{newOverride("a", 1, 0, half), newOverride("b", 2, 1, tenth)}, "b weight eu 10%", ""},
		{"weights of two operators who do not", 5, []Override{newOverride("a", 1, 0, half), newOverride("b", 2, 0, tenth)}, "b weight eu 10%", "a weight eu 50% < b"},
		{"what was replaced does not come back", 62, []Override{newOverride("a", 5, 0, half), newOverride("b", 6, 5, tenth), newOverride("b", 1, 0, drain)}, "b weight eu 10%", ""},
		{"a drain wins over a weight and a pin", 5, []Override{newOverride("a", 1, 0, drain), newOverride("b", 2, 1, half), newOverride("c", 3, 1, llama), newOverride("c", 3, 1, office), newOverride("c", 3, 0, freeze)},
			"a drain eu, c freeze, c pin 192.0.2.0/24 us", "c pin llama eu < a, b weight eu 50% < a"},
	} {
		s := Stand(tt.words, noon.Add(time.Duration(tt.minute)*time.Minute))
		var holds, lost []string
		for _, o := range s.Holds {
			holds = append(holds, o.Owner+" "+o.String())
		}
		for _, o := range s.Lost {
			lost = append(lost, o.Owner+" "+o.String()+" < "+o.To.Owner)
		}
		if got := strings.Join(holds, ", "); got != tt.holds {
			t.Errorf("%s: %s holds, want %s", tt.name, got, tt.holds)
		}
		if got := strings.Join(lost, ", "); got != tt.lost {
			t.Errorf("%s: %s lost, want %s", tt.name, got, tt.lost)
		}
	}
}

// TestMergeOrder checks that random overrides converge regardless of delivery
// order.
func TestMergeOrder(t *testing.T) {
	g := rand.New(rand.NewPCG(1, 2))
	all := []Override{drain, undrain, half, tenth, llama, office, freeze}
	draw := func() (out []Override) {
		for range g.IntN(8) {
			minute := 1 + g.IntN(6)
			out = append(out, newOverride(string(rune('a'+g.IntN(3))), minute, g.IntN(minute), all[g.IntN(len(all))]))
		}
		return out
	}
	for range 1000 {
		a, b, c := draw(), draw(), draw()
		ab := Merge(a, b)
		if !reflect.DeepEqual(ab, Merge(b, a)) {
			t.Fatalf("not commutative: %v %v", a, b)
		}
		if !reflect.DeepEqual(Merge(ab, c), Merge(a, Merge(b, c))) {
			t.Fatalf("not associative: %v %v %v", a, b, c)
		}
		if !reflect.DeepEqual(Merge(ab, ab), ab) || !reflect.DeepEqual(Merge(ab, b), ab) {
			t.Fatalf("not idempotent: %v %v", a, b)
		}
		now := noon.Add(time.Duration(g.IntN(70)) * time.Minute)
		mixed := slices.Concat(b, a, b)
		g.Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
		if x, y := Stand(ab, now), Stand(mixed, now); !reflect.DeepEqual(x, y) {
			t.Fatalf("another order, another result:\n%+v\n%+v", x, y)
		}
	}
}

// TestAnswer checks that a new override supersedes those its owner has seen,
// despite clock skew.
func TestAnswer(t *testing.T) {
	overrides := []Override{newOverride("a", 10, 0, drain)}
	s := Stand(overrides, noon)
	lift, ends := s.Answer(Override{Do: Drain, Region: "eu", Lifts: true, Owner: "b", Reason: "done"}, noon.Add(-time.Hour))
	if err := lift.Validate(); err != nil || len(ends) != 1 || lift.At <= overrides[0].At {
		t.Errorf("%+v ends %v: %v", lift, ends, err)
	}
	if after := Stand(append(overrides, lift), noon.Add(11*time.Minute)); len(after.Holds)+len(after.Lost) > 0 {
		t.Errorf("%+v", after)
	}
	if lift.Spent(noon.Add(Longest)) || !lift.Spent(noon.Add(Longest+time.Hour)) {
		t.Error("a removal must last exactly as long as its target could")
	}
}

func TestValidate(t *testing.T) {
	for _, o := range []Override{drain, undrain, half, llama, office, freeze} {
		if o = newOverride("a", 2, 1, o); o.Validate() != nil {
			t.Errorf("%v: %v", o, o.Validate())
		}
	}
	change := func(o Override, how func(*Override)) Override {
		o = newOverride("a", 2, 1, o)
		how(&o)
		return o
	}
	for _, tt := range []struct {
		o    Override
		want string
	}{
		{Override{Do: "dance"}, "use drain, weight, pin or freeze"},
		{Override{Do: Drain, Region: "EU"}, "label"},
		{Override{Do: Drain, Region: "eu", Model: "llama"}, "applies to a region"},
		{Override{Do: Freeze, Region: "eu"}, "whole plan"},
		{Override{Do: Pin, Region: "eu"}, "either a client prefix or a model"},
		{change(half, func(o *Override) { o.Weight = core.Whole }), "100% to remove"},
		{change(drain, func(o *Override) { o.Reason = "" }), "reason"},
		{change(drain, func(o *Override) { o.Reason = "a\nb" }), "line"},
		{change(drain, func(o *Override) { o.Reason = strings.Repeat("x", 201) }), "limit is 200"},
		{change(drain, func(o *Override) { o.Expires = noon.Add(40 * 24 * time.Hour) }), "at most 31 days"},
		{change(drain, func(o *Override) { o.Expires = noon }), "must be positive"},
		{change(undrain, func(o *Override) { o.Seen = 0 }), "no matching override"},
		{change(undrain, func(o *Override) { o.Over = time.Second }), "only a new drain"},
		{change(half, func(o *Override) { o.Over = time.Second }), "only a new drain"},
		{change(drain, func(o *Override) { o.Seen = o.At }), "the override it replaces"},
		{change(office, func(o *Override) { o.Clients = netip.MustParsePrefix("192.0.2.0/25") }), "/24"},
		{change(office, func(o *Override) { o.Clients = netip.MustParsePrefix("192.0.2.1/16") }), "use 192.0.0.0/16"},
	} {
		if err := tt.o.Validate(); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v, want %q", tt.o, err, tt.want)
		}
	}
}

func TestJSON(t *testing.T) {
	for _, o := range []Override{drain, undrain, half, llama, office, freeze} {
		o = newOverride("a", 2, 1, o)
		text, err := json.Marshal(o)
		var back Override
		if err == nil {
			err = json.Unmarshal(text, &back)
		}
		if err != nil || fmt.Sprint(back) != fmt.Sprint(o) {
			t.Errorf("%s: %+v, %v", text, back, err)
		}
	}
}

// TestPinScopes: every client of the scope that comes with an answer has the same pin.
func TestPinScopes(t *testing.T) {
	g := rand.New(rand.NewPCG(3, 4))
	wide := netip.MustParsePrefix("10.0.0.0/8")
	for range 300 {
		var overrides []Override
		for k := range g.IntN(6) {
			p := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(g.IntN(4)), byte(g.IntN(8)), 0}), 12+g.IntN(13)).Masked()
			overrides = append(overrides, newOverride("a", k+1, 0, Override{Do: Pin, Clients: p, Region: core.RegionID(fmt.Sprintf("r%d", k))}))
		}
		s := Stand(overrides, noon)
		pins := s.Clients()
		of := func(a netip.Addr) (string, netip.Prefix) {
			pin, same := PinOf(pins, core.Unit(a), wide)
			if pin == nil {
				return "", same
			}
			return pin.Clients.String(), same
		}
		for range 100 {
			a := netip.AddrFrom4([4]byte{10, byte(g.IntN(5)), byte(g.IntN(9)), 1})
			b := netip.AddrFrom4([4]byte{10, byte(g.IntN(5)), byte(g.IntN(9)), 1})
			pin, same := of(a)
			if !same.Contains(a) || same.Bits() < wide.Bits() {
				t.Fatalf("%s has the scope %s", a, same)
			}
			other, also := of(b)
			if same.Contains(b) != (also == same) || same.Contains(b) && other != pin {
				t.Fatalf("%s: %s in %s; %s: %s in %s; pins %v", a, pin, same, b, other, also, pins)
			}
		}
	}
}

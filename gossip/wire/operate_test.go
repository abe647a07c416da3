package wire_test

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
)

func samplePin() *override.Override {
	at := time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)
	return &override.Override{
		Do: override.Pin, Clients: netip.MustParsePrefix("2001:db8::/32"), Region: "eu-west", Owner: "alice", Reason: "contract 17",
		At: override.Next(at, 0), Seen: override.Next(at.Add(-time.Minute), 0), Expires: at.Add(time.Hour),
	}
}

func sampleControl() *wire.Control {
	asked := &wire.Asked{Cells: []*wire.Times{{Model: 1, Cell: 0, Times: 7000}}, Mix: []*wire.Times{{Model: 1, Times: 9000}}}
	return &wire.Control{
		Plan: 12345, Regions: []string{"eu-west"}, Models: []string{"", "llama"}, Cells: []string{"GB"}, Common: []uint32{1},
		Known: []*wire.KnownModel{{Region: 0, Model: 1, Listed: 1767322000}}, Asked: asked,
		Basis: &wire.Basis{Figures: []*wire.Figures{{Region: 0, Model: 1, Capacity: 24000, Load: 1500, Wait: 20}}, Asked: asked},
	}
}

func TestOverrideGolden(t *testing.T) {
	want := samplePin()
	body, err := wire.EncodeOverride(want)
	if err != nil {
		t.Fatal(err)
	}
	b, err := wire.DecodeBody(golden(t, "override", must(wire.EncodeBody(body))))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := wire.DecodeOverride(b); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v\nwant    %+v", got, err, want)
	}
	// With a mismatched key or epoch, the override could never be replaced.
	for _, change := range []func(){func() { b.Key = "drain eu-west" }, func() { b.Key = body.GetKey(); b.Epoch++ }} {
		change()
		if _, err := wire.DecodeOverride(b); err == nil || !strings.Contains(err.Error(), "do not match") {
			t.Errorf("%v: %v", b, err)
		}
	}
}

func TestControlGolden(t *testing.T) {
	got, err := wire.DecodeControl(golden(t, "control", must(wire.EncodeControl(sampleControl()))))
	if err != nil || !proto.Equal(got, sampleControl()) {
		t.Errorf("decoded %v, %v\nwant    %v", got, err, sampleControl())
	}
}

func TestControlBounds(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*wire.Control)
		want   string
	}{
		{"no plan", func(c *wire.Control) { c.Plan = 0 }, "plan number 0"},
		{"maximum plan number", func(c *wire.Control) { c.Plan = 1 << 63 }, "plan number 9"},
		{"no such region", func(c *wire.Control) { c.Known = []*wire.KnownModel{{Region: 1}} }, "out of range"},
		{"no such cell", func(c *wire.Control) { c.Cells = nil }, "out of range"},
		{"a load beyond all", func(c *wire.Control) { c.Basis.Figures = []*wire.Figures{{Load: 1 << 62}} }, "out of range"},
		{"a region's name", func(c *wire.Control) { c.Regions = []string{"EU"} }, "label"},
	} {
		c := sampleControl()
		tt.change(c)
		if _, err := wire.EncodeControl(c); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.name, err, tt.want)
		}
	}
}

func FuzzDecodeOverride(f *testing.F) {
	f.Add(must(wire.EncodeBody(bodyOf(wire.EncodeOverride(samplePin())))))
	f.Fuzz(func(t *testing.T, b []byte) {
		body, err := wire.DecodeBody(b)
		if err != nil {
			return
		}
		o, err := wire.DecodeOverride(body)
		if err != nil {
			return
		}
		again, err := wire.EncodeOverride(o)
		if err != nil {
			t.Fatalf("%+v can't be encoded: %v", o, err)
		}
		if back, err := wire.DecodeOverride(again); err != nil || !reflect.DeepEqual(back, o) {
			t.Errorf("%+v became %+v, error %v", o, back, err)
		}
	})
}

func bodyOf(b *wire.Body, err error) *wire.Body {
	if err != nil {
		panic(err)
	}
	return b
}

func FuzzDecodeControl(f *testing.F) {
	f.Add(must(wire.EncodeControl(sampleControl())))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := wire.DecodeControl(b)
		if err != nil {
			return
		}
		again, err := wire.DecodeControl(must(wire.EncodeControl(c)))
		if err != nil || !proto.Equal(again, c) {
			t.Errorf("%v became %v, error %v", c, again, err)
		}
	})
}

package wire_test

import (
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/gossip/wire"
)

func sampleCoord() *wire.Coord {
	return &wire.Coord{
		At: []int32{71_250, -12_400, 96_003, -17, 4, 0, 211, -90}, Height: 5_800, Adjustment: -1_210, Error: 84,
		Regions: []uint32{0x01020304, 0xa1b2c3d4}, Rtt: []uint32{23_400, 161_528},
	}
}

func TestCoordGolden(t *testing.T) {
	got, err := wire.DecodeCoord(golden(t, "coord", must(wire.EncodeCoord(sampleCoord()))))
	if err != nil || !proto.Equal(got, sampleCoord()) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestCoordBounds(t *testing.T) {
	for what, change := range map[string]func(*wire.Coord){
		"no place":                func(c *wire.Coord) { c.At = nil },
		"a dimension more":        func(c *wire.Coord) { c.At = append(c.At, 1) },
		"too far":                 func(c *wire.Coord) { c.At[3] = wire.MaxRTT + 1 },
		"too far the other way":   func(c *wire.Coord) { c.At[3] = math.MinInt32 },
		"too high":                func(c *wire.Coord) { c.Height = wire.MaxRTT + 1 },
		"too much adjusted":       func(c *wire.Coord) { c.Adjustment = math.MinInt32 },
		"too wrong":               func(c *wire.Coord) { c.Error = wire.MaxError + 1 },
		"a region without a time": func(c *wire.Coord) { c.Rtt = c.Rtt[:1] },
		"regions out of order":    func(c *wire.Coord) { c.Regions[1] = c.Regions[0] },
		"too long a round trip":   func(c *wire.Coord) { c.Rtt[0] = wire.MaxRTT + 1 },
		"too many regions": func(c *wire.Coord) {
			c.Regions, c.Rtt = make([]uint32, wire.MaxMeasured+1), make([]uint32, wire.MaxMeasured+1)
			for i := range c.Regions {
				c.Regions[i] = uint32(i)
			}
		},
	} {
		c := sampleCoord()
		change(c)
		if _, err := wire.EncodeCoord(c); err == nil {
			t.Errorf("%s: encoded", what)
		}
		if _, err := wire.DecodeCoord(must(proto.Marshal(c))); err == nil {
			t.Errorf("%s: decoded", what)
		}
	}
}

// A signed record for a hundred regions fits in a packet.
func TestCoordSize(t *testing.T) {
	c := sampleCoord()
	c.Regions, c.Rtt = nil, nil
	for i := range uint32(100) {
		c.Regions, c.Rtt = append(c.Regions, i<<20), append(c.Rtt, 300_000)
	}
	b := must(wire.EncodeEnvelope(sampleEnvelope(t, sampleBody(wire.Kind_COORD, "", must(wire.EncodeCoord(c))))))
	if len(b) > 1050 {
		t.Errorf("%d bytes as an envelope, more than 1050", len(b))
	}
}

func FuzzDecodeCoord(f *testing.F) {
	f.Add(must(wire.EncodeCoord(sampleCoord())))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := wire.DecodeCoord(b)
		if err != nil {
			return
		}
		again, err := wire.DecodeCoord(must(wire.EncodeCoord(c)))
		if err != nil || !proto.Equal(again, c) {
			t.Errorf("%v became %v, error %v", c, again, err)
		}
	})
}

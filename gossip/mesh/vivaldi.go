package mesh

import (
	"hash/fnv"
	"math"
	"time"

	"github.com/hashicorp/serf/coordinate"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// pull is the most by which a measurement may differ from what the coordinates say.
	// What is beyond does not count, so that one member that lies pulls no harder than one
	// that is 10 ms off, while all honest ones pull back. With 10 ms the estimates between
	// 49 Azure regions are as good as without a bound (half of them within 7 %), and the
	// worst liar among them moves others by less than chance does.
	pull = 10 * time.Millisecond
	// leastError is the least error that is believed of another's coordinates: who says to
	// be always right would pull at full weight.
	leastError = 0.3
	// settling is how many measurements a member without a known place may be pulled by
	// without a bound: it begins in the middle, and has hundreds of milliseconds to go.
	settling = 64

	// radius and height are where a member begins that knows its place: on a globe whose
	// radius is 120 ms of round trip, behind a line of 6 ms. Of what was tried (80 to
	// 140 ms) it has the least error after 25 measurements.
	radius = 0.120
	height = 0.006
	// scatter keeps members of one place apart, which Vivaldi otherwise does by chance.
	scatter = 0.0001
)

// point is a member's place in a space in which distances are round trips: Vivaldi
// (Dabek et al., SIGCOMM 2004), which begins on the globe and bounds how hard others pull.
type point struct {
	client *coordinate.Client
	free   int // measurements until pulls are bounded
}

// newPoint begins at a place, or in the middle if none is known. The name scatters it.
func newPoint(name string, at *regions.Location) (*point, error) {
	config := coordinate.DefaultConfig()
	config.Dimensionality = wire.Dimensions
	client, err := coordinate.NewClient(config)
	if err != nil {
		return nil, err
	}
	begin, p := coordinate.NewCoordinate(config), &point{client: client, free: settling}
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // a hash does not fail
	for i, bits := 0, h.Sum64(); i < wire.Dimensions; i, bits = i+1, bits>>8 {
		begin.Vec[i] = scatter * (float64(bits&0xff)/255 - 0.5)
	}
	if at != nil {
		lat, lon := float64(at.Lat)/1e6*math.Pi/180, float64(at.Lon)/1e6*math.Pi/180
		begin.Vec[0] += radius * math.Cos(lat) * math.Cos(lon)
		begin.Vec[1] += radius * math.Cos(lat) * math.Sin(lon)
		begin.Vec[2] += radius * math.Sin(lat)
		begin.Height, begin.Error, p.free = height, leastError, 0
	}
	return p, client.SetCoordinate(begin)
}

// measured moves the point by a round trip to a site, whose coordinates are those it said.
func (p *point) measured(site string, at *wire.Coord, rtt time.Duration) error {
	other := &coordinate.Coordinate{
		Vec: make([]float64, len(at.GetAt())), Error: max(float64(at.GetError())/float64(regions.Whole), leastError),
		Adjustment: seconds(at.GetAdjustment()), Height: seconds(at.GetHeight()),
	}
	for i, v := range at.GetAt() {
		other.Vec[i] = seconds(v)
	}
	if p.free > 0 {
		p.free--
	} else {
		expected := p.client.DistanceTo(other)
		rtt = min(max(rtt, expected-pull, 0), expected+pull)
	}
	_, err := p.client.Update(site, other, rtt)
	return err
}

// coord is the point as others are told of it.
func (p *point) coord() *wire.Coord {
	at := p.client.GetCoordinate()
	c := &wire.Coord{
		Adjustment: micros(at.Adjustment), Height: uint32(max(0, micros(at.Height))),
		Error: uint32(min(at.Error*float64(regions.Whole), wire.MaxError)),
	}
	for _, v := range at.Vec {
		c.At = append(c.At, micros(v))
	}
	return c
}

func seconds[T int32 | uint32](micros T) float64 { return float64(micros) / 1e6 }

func micros(seconds float64) int32 {
	return int32(math.Round(min(max(seconds*1e6, -wire.MaxRTT), wire.MaxRTT)))
}

package mesh

import (
	"hash/fnv"
	"math"
	"time"

	"github.com/hashicorp/serf/coordinate"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// maxDeviation caps how far an RTT sample may deviate from the RTT that the coordinates predict,
	// which limits the influence of a dishonest member. With a cap of 10 ms, estimated RTTs between 49
	// Azure regions are as accurate as with no cap (a median error of 7%), and even the worst false
	// reports move other members' coordinates less than measurement noise does.
	maxDeviation = 10 * time.Millisecond
	// minPeerError is the floor on a peer's reported error. A peer claiming zero error would
	// otherwise get full weight.
	minPeerError = 0.3
	// warmupSamples is the number of initial samples that are exempt from maxDeviation if the member's
	// location is unknown. Such a member starts at the origin of the coordinate space, and may need to
	// move by hundreds of milliseconds.
	warmupSamples = 64

	// radius and height, in seconds of RTT, set the initial coordinates of a member whose location is
	// known. Its latitude and longitude are mapped onto a sphere with a radius of 120 ms. The height of
	// 6 ms stands for the latency of its access link. Among radii from 80 to 140 ms, this one gave the
	// most accurate estimates after 25 samples.
	radius = 0.120
	height = 0.006
	// scatter is the size, in seconds, of the offset that separates members at the same location. The
	// offset is derived from the member's name so that it is repeatable. Without it, Vivaldi would push
	// such members apart in a random direction.
	scatter = 0.0001
)

// point is a Vivaldi network coordinate (Dabek et al., SIGCOMM 2004), initialized from
// geography and with a cap on each sample's influence.
type point struct {
	client *coordinate.Client
	free   int // uncapped samples remaining
}

// newPoint returns a point at the given location, or at the origin if at is nil, with a small
// offset derived from name.
func newPoint(name string, at *core.Location) (*point, error) {
	config := coordinate.DefaultConfig()
	config.Dimensionality = wire.Dimensions
	client, err := coordinate.NewClient(config)
	if err != nil {
		return nil, err
	}
	begin, p := coordinate.NewCoordinate(config), &point{client: client, free: warmupSamples}
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // never fails
	for i, bits := 0, h.Sum64(); i < wire.Dimensions; i, bits = i+1, bits>>8 {
		begin.Vec[i] = scatter * (float64(bits&0xff)/255 - 0.5)
	}
	if at != nil {
		lat, lon := float64(at.Lat)/1e6*math.Pi/180, float64(at.Lon)/1e6*math.Pi/180
		begin.Vec[0] += radius * math.Cos(lat) * math.Cos(lon)
		begin.Vec[1] += radius * math.Cos(lat) * math.Sin(lon)
		begin.Vec[2] += radius * math.Sin(lat)
		begin.Height, begin.Error, p.free = height, minPeerError, 0
	}
	return p, client.SetCoordinate(begin)
}

// update adjusts the point using an RTT sample and the site's published coordinates.
func (p *point) update(site string, at *wire.Coord, rtt time.Duration) error {
	other := &coordinate.Coordinate{
		Vec: make([]float64, len(at.GetAt())), Error: max(float64(at.GetError())/float64(core.Whole), minPeerError),
		Adjustment: seconds(at.GetAdjustment()), Height: seconds(at.GetHeight()),
	}
	for i, v := range at.GetAt() {
		other.Vec[i] = seconds(v)
	}
	if p.free > 0 {
		p.free--
	} else {
		expected := p.client.DistanceTo(other)
		rtt = min(max(rtt, expected-maxDeviation, 0), expected+maxDeviation)
	}
	_, err := p.client.Update(site, other, rtt)
	return err
}

// coord returns the point in wire format.
func (p *point) coord() *wire.Coord {
	at := p.client.GetCoordinate()
	c := &wire.Coord{
		Adjustment: micros(at.Adjustment), Height: uint32(max(0, micros(at.Height))),
		Error: uint32(min(at.Error*float64(core.Whole), wire.MaxError)),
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

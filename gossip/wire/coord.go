package wire

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// Dimensions are those of the space in which members have coordinates, besides the
	// height: more hardly help (Ledlie et al., Network Coordinates in the Wild, NSDI 2007).
	Dimensions = 8
	// MaxRTT is the most microseconds of a round trip or a coordinate. The longest between
	// two regions are 400 ms; what takes a second is no measure of a distance.
	MaxRTT = 1_000_000
	// MaxError is the most that an estimate can be wrong by, in thousandths: Vivaldi's
	// own start.
	MaxError = 1500
	// MaxMeasured is the most regions of one record, 4 KB. A hundred fit a packet.
	MaxMeasured = 512
)

// RegionHash is a region's name in a record of distances.
func RegionHash(id regions.ID) uint32 { return hash32(string(id)) }

// EncodeCoord gives the payload of a COORD body, or says what is wrong with it.
func EncodeCoord(c *Coord) ([]byte, error) {
	if err := checkCoord(c); err != nil {
		return nil, fmt.Errorf("encode coordinates: %w", err)
	}
	b, err := order.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode coordinates: %w", err)
	}
	return b, nil
}

// DecodeCoord reads the payload of a COORD body.
func DecodeCoord(b []byte) (*Coord, error) {
	if len(b) > MaxPayload {
		return nil, fmt.Errorf("decode coordinates: %d bytes, at most %d allowed", len(b), MaxPayload)
	}
	c := &Coord{}
	if err := proto.Unmarshal(b, c); err != nil {
		return nil, fmt.Errorf("decode coordinates: %w", err)
	}
	if err := checkCoord(c); err != nil {
		return nil, fmt.Errorf("decode coordinates: %w", err)
	}
	return c, nil
}

func checkCoord(c *Coord) error {
	far := func(v int32) bool { return v < -MaxRTT || v > MaxRTT }
	switch {
	case slices.ContainsFunc(c.GetAt(), far) || far(c.GetAdjustment()):
		return fmt.Errorf("coordinate is more than %d µs from the origin", MaxRTT)
	case len(c.GetAt()) != Dimensions:
		return fmt.Errorf("%d dimensions, want %d", len(c.GetAt()), Dimensions)
	case c.GetHeight() > MaxRTT:
		return fmt.Errorf("height of %d µs, at most %d allowed", c.GetHeight(), MaxRTT)
	case c.GetError() > MaxError:
		return fmt.Errorf("error of %d thousandths, at most %d allowed", c.GetError(), MaxError)
	case len(c.GetRegions()) != len(c.GetRtt()) || len(c.GetRegions()) > MaxMeasured:
		return fmt.Errorf("%d regions and %d round trips, want equal counts of at most %d", len(c.GetRegions()), len(c.GetRtt()), MaxMeasured)
	case !ascends(c.GetRegions()):
		return fmt.Errorf("regions are not in order")
	}
	if slices.ContainsFunc(c.GetRtt(), func(rtt uint32) bool { return rtt > MaxRTT }) {
		return fmt.Errorf("round trip above %d µs", MaxRTT)
	}
	return nil
}

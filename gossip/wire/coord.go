package wire

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// Dimensions is the number of Vivaldi dimensions, excluding height. More add little accuracy
	// (Ledlie et al., Network Coordinates in the Wild, NSDI 2007).
	Dimensions = 8
	// MaxRTT is the maximum RTT or coordinate value in microseconds. Real RTTs between regions reach
	// 400 ms, so a measurement above one second reflects delays other than distance.
	MaxRTT = 1_000_000
	// MaxError is the maximum relative error in thousandths, equal to the error
	// with which a Vivaldi coordinate starts.
	MaxError = 1500
	// MaxMeasured is the maximum number of regions in a COORD record, which then
	// takes 4 KB. A record with 100 regions fits in a packet.
	MaxMeasured = 512
)

// RegionHash returns the hash that identifies a region in a COORD record.
func RegionHash(id core.RegionID) uint32 { return hash32(string(id)) }

// EncodeCoord validates and encodes a COORD payload.
func EncodeCoord(c *Coord) ([]byte, error) {
	return encode("coordinates", c, unlimited, checkCoord)
}

// DecodeCoord reads the payload of a COORD body.
func DecodeCoord(b []byte) (*Coord, error) {
	return decode("coordinates", b, &Coord{}, MaxPayload, checkCoord)
}

func checkCoord(c *Coord) error {
	far := func(v int32) bool { return v < -MaxRTT || v > MaxRTT }
	switch {
	case slices.ContainsFunc(c.GetAt(), far) || far(c.GetAdjustment()):
		return fmt.Errorf("coordinate is more than %d µs from the origin", MaxRTT)
	case len(c.GetAt()) != Dimensions:
		return fmt.Errorf("coordinate has %d dimensions, want %d", len(c.GetAt()), Dimensions)
	case c.GetHeight() > MaxRTT:
		return fmt.Errorf("coordinate height of %d µs, at most %d allowed", c.GetHeight(), MaxRTT)
	case c.GetError() > MaxError:
		return fmt.Errorf("coordinate error of %d thousandths, at most %d allowed", c.GetError(), MaxError)
	case len(c.GetRegions()) != len(c.GetRtt()) || len(c.GetRegions()) > MaxMeasured:
		return fmt.Errorf("%d regions and %d round trips, want equal counts of at most %d", len(c.GetRegions()), len(c.GetRtt()), MaxMeasured)
	case !ascends(c.GetRegions()):
		return fmt.Errorf("region hashes are not in order; they must be strictly ascending")
	}
	if slices.ContainsFunc(c.GetRtt(), func(rtt uint32) bool { return rtt > MaxRTT }) {
		return fmt.Errorf("a round trip above %d µs is not allowed", MaxRTT)
	}
	return nil
}

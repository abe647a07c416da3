package wire

import "github.com/rhumb-lb/rhumb/regions"

const (
	millisecond regions.Micros = 1000
	// maxCurveTTFT caps the times in a curve at an hour, in milliseconds.
	maxCurveTTFT = 3_600_000
)

// encodeCurve returns the curve's points as pairs of bytes and milliseconds.
func encodeCurve(c *regions.TTFTCurve) []uint32 {
	var pairs []uint32
	for _, p := range c {
		if p.Bytes > 0 && p.TTFT >= millisecond {
			pairs = append(pairs, p.Bytes, uint32(min(p.TTFT/millisecond, maxCurveTTFT)))
		}
	}
	return pairs
}

// decodeCurve reverses encodeCurve. It skips invalid and surplus points, since a status is useful without them.
func decodeCurve(pairs []uint32) (c regions.TTFTCurve) {
	for n := 0; n < len(c) && len(pairs) >= 2; pairs = pairs[2:] {
		if bytes, took := pairs[0], pairs[1]; bytes > 0 && took > 0 && took <= maxCurveTTFT {
			c[n] = regions.TTFTPoint{Bytes: bytes, TTFT: regions.Micros(took) * millisecond}
			n++
		}
	}
	return c
}

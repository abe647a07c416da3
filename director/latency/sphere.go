package latency

import (
	"math"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Distance returns the great-circle distance in metres on a sphere of the Earth's mean radius. It uses integers,
// so it is machine-independent, symmetric, zero for equal points and accurate to a metre on that sphere. Ignoring
// the Earth's flattening causes up to 0.6% error.
func Distance(a, b core.Location) int64 { return distance(vectorOf(a), vectorOf(b)) }

// Angles are in units of 1/1024 microdegree (about 0.11 mm of arc). Sines and coordinates are fixed-point with 30
// fractional bits.
const (
	unitsPerMicrodegree = 1 << 10
	rightAngle          = 90_000_000 * unitsPerMicrodegree
	one                 = 1 << 30
)

// metresPerUnit converts half of a central angle to a distance, so it is twice the arc length of one
// angle unit. It is in 2^38ths of a metre: 2*pi*R1/180/10^6/1024*2^38, where R1 = 6,371,009 m is the
// mean radius of the GRS 80 ellipsoid (Moritz, Geodetic Reference System 1980).
const (
	metresPerUnit = 59_697_406
	metresShift   = 38
)

// vector is a place as a unit vector from the Earth's centre.
type vector struct{ x, y, z int64 }

func vectorOf(l core.Location) vector {
	sinLat, cosLat := sincos(int64(l.Lat))
	sinLon, cosLon := sincos(int64(l.Lon))
	return vector{times(cosLat, cosLon), times(cosLat, sinLon), sinLat}
}

// distance computes the angle as 2*atan(|a-b|/|a+b|), which unlike acos(a·b) stays accurate for both close and
// antipodal points.
func distance(a, b vector) int64 {
	apart := root(square(a.x-b.x) + square(a.y-b.y) + square(a.z-b.z))
	along := root(square(a.x+b.x) + square(a.y+b.y) + square(a.z+b.z))
	half := arctan(apart, along)
	return (half*metresPerUnit + 1<<(metresShift-1)) >> metresShift
}

// times multiplies two fixed-point values and rounds.
func times(a, b int64) int64 { return (a*b + one/2) >> 30 }

func square(a int64) uint64 { return uint64(a * a) }

// root returns the integer square root of n < 2^62. Correcting the float result, which is off by at most one,
// makes it machine-independent.
func root(n uint64) int64 {
	r := uint64(math.Sqrt(float64(n)))
	for r*r > n {
		r--
	}
	for (r+1)*(r+1) <= n {
		r++
	}
	return int64(r)
}

// sincos returns the sine and cosine of an angle within ±180 degrees. It mirrors the first quadrant, so both sides
// of the antimeridian agree exactly.
func sincos(microdegrees int64) (sin, cos int64) {
	a := microdegrees * unitsPerMicrodegree
	signSin, signCos := int64(1), int64(1)
	if a < 0 {
		a, signSin = -a, -1
	}
	if a > rightAngle {
		a, signCos = 2*rightAngle-a, -1
	}
	switch a {
	case 0:
		return 0, signCos * one
	case rightAngle:
		return signSin * one, 0
	}
	x, y := int64(cordicStart), int64(0)
	for i, step := range arctans {
		if a >= 0 {
			x, y, a = x-y>>i, y+x>>i, a-step
		} else {
			x, y, a = x+y>>i, y-x>>i, a+step
		}
	}
	return signSin * narrow(y), signCos * narrow(x)
}

// arctan returns atan(y/x) in angle units. Both arguments must be between 0 and 2^31.
func arctan(y, x int64) int64 {
	switch {
	case y == 0:
		return 0
	case x == 0:
		return rightAngle
	}
	x, y = x<<guardBits, y<<guardBits
	angle := int64(0)
	for i, step := range arctans {
		// Add step if y >= 0, else subtract it. A branch would be mispredicted half the time, in 31 steps per cell
		// and region.
		sign := y >> 63
		x, y, angle = x+(y>>i^sign)-sign, y-(x>>i^sign)+sign, angle+(step^sign)-sign
	}
	return max(0, min(angle, rightAngle))
}

// guardBits is the extra precision that keeps the rounding error of 31 CORDIC rotations below the last result bit
// (Volder, The CORDIC Trigonometric Computing Technique, 1959).
const guardBits = 10

// cordicStart cancels the CORDIC gain. It is the product of the cosines of all steps, scaled by 2^40.
const cordicStart = 667_681_663_043

// arctans are the angles of the steps in units: the arc tangent of 2^-i.
var arctans = [...]int64{
	46_080_000_000, 27_202_612_405, 14_373_113_311, 7_296_016_741, 3_662_166_400, 1_832_868_463,
	916_657_879, 458_356_911, 229_181_952, 114_591_413, 57_295_761, 28_647_887,
	14_323_945, 7_161_972, 3_580_986, 1_790_493, 895_247, 447_623,
	223_812, 111_906, 55_953, 27_976, 13_988, 6_994,
	3_497, 1_749, 874, 437, 219, 109,
	55,
}

func narrow(v int64) int64 { return min((v+1<<(guardBits-1))>>guardBits, one) }

package podspeed

import "math"

// moments are the weighted sums of a linear regression of Y on X.
type moments struct {
	Count  float64 `json:"Count"`
	Weight float64 `json:"Weight"`
	X      float64 `json:"X"`
	Y      float64 `json:"Y"`
	XX     float64 `json:"XX"`
	XY     float64 `json:"XY"`
	YY     float64 `json:"YY"`
}

func point(x, y, weight float64) moments {
	return moments{1, weight, weight * x, weight * y, weight * x * x, weight * x * y, weight * y * y}
}

func (m moments) plus(o moments) moments {
	return moments{m.Count + o.Count, m.Weight + o.Weight, m.X + o.X, m.Y + o.Y, m.XX + o.XX, m.XY + o.XY, m.YY + o.YY}
}

// atMost scales the sums down to so many points, so that later ones replace them.
func (m moments) atMost(count float64) moments {
	k := count / max(count, m.Count)
	return moments{k * m.Count, k * m.Weight, k * m.X, k * m.Y, k * m.XX, k * m.XY, k * m.YY}
}

// dividedBy returns the sums with every Y divided.
func (m moments) dividedBy(divisor float64) moments {
	m.Y /= divisor
	m.XY /= divisor
	m.YY /= divisor * divisor
	return m
}

// line returns a line through the mean, whose slope is so many standard errors above the best fit. It lies between a
// constant and a proportion. If X hardly varies, it is the one of those two on the side of the errors.
func (m moments) line(errors float64) (intercept, slope float64) {
	const minSpread = 0.03 // of the mean of X
	if m.X == 0 {
		return m.Y / max(1, m.Weight), 0
	}
	x := m.X / m.Weight
	y := m.Y / m.Weight
	variance := m.XX/m.Weight - x*x
	switch {
	case m.Count > 2 && variance > minSpread*minSpread*x*x:
		best := (m.XY/m.Weight - x*y) / variance
		residual := max(0, m.YY/m.Weight-y*y-best*best*variance)
		slope = min(y/x, max(0, best+errors*math.Sqrt(residual/variance/(m.Count-2))))
	case errors > 0:
		slope = y / x
	}
	return max(0, y-slope*x), slope
}

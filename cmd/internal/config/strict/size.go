package strict

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// Size is a number of bytes. It is written with its unit, as in "64KiB".
type Size int64

// units of a Size, longest suffix first so that "B" is tried last.
var units = []struct {
	suffix string
	bytes  int64
}{{"KiB", 1 << 10}, {"MiB", 1 << 20}, {"GiB", 1 << 30}, {"B", 1}}

// errSize has no position; the caller adds it.
var errSize = errors.New("not a size with a unit")

// UnmarshalText parses a size such as "100MiB". A number without a unit is ambiguous and rejected.
func (s *Size) UnmarshalText(text []byte) error {
	for _, u := range units {
		digits, found := strings.CutSuffix(string(text), u.suffix)
		if !found {
			continue
		}
		n, err := strconv.ParseInt(digits, 10, 64)
		if err != nil || n < 0 || n > math.MaxInt64/u.bytes || digits[0] == '+' {
			return errSize
		}
		*s = Size(n * u.bytes)
		return nil
	}
	return errSize
}

// String writes the size in the largest unit that leaves no fraction.
func (s Size) String() string {
	for i := len(units) - 2; i >= 0; i-- {
		if u := units[i]; s != 0 && int64(s)%u.bytes == 0 {
			return strconv.FormatInt(int64(s)/u.bytes, 10) + u.suffix
		}
	}
	return strconv.FormatInt(int64(s), 10) + "B"
}

package strict

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// Size is a number of bytes. It is written with its unit, as in "64KiB".
type Size int64

// sizeShape matches a number and its unit.
var sizeShape = regexp.MustCompile(`^(\d+(?:\.\d+)?) *([A-Za-z]+)$`)

// unitBytes holds the size of each unit, by its lower-case name. K, M and G are missing because
// some programs read them as powers of 1000 and others as powers of 1024.
var unitBytes = map[string]float64{
	"b":  1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
}

// errSize is the error for an invalid size. It names no file or line, because the caller adds them.
var errSize = errors.New("not a size with a unit")

// UnmarshalText parses a size such as "100MiB" or "1.5 GB". A number without a unit is ambiguous
// and rejected.
func (s *Size) UnmarshalText(text []byte) error {
	m := sizeShape.FindStringSubmatch(string(text))
	if m == nil {
		return errSize
	}
	n, err := strconv.ParseFloat(m[1], 64)
	unit, known := unitBytes[strings.ToLower(m[2])]
	if err != nil || !known || n*unit >= math.MaxInt64 {
		return errSize
	}
	*s = Size(math.Round(n * unit))
	return nil
}

// String returns the size in the largest binary unit that leaves no fraction.
func (s Size) String() string {
	n, units := int64(s), []string{"B", "KiB", "MiB", "GiB"}
	for len(units) > 1 && n != 0 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return strconv.FormatInt(n, 10) + units[0]
}

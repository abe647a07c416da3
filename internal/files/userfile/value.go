package userfile

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ParseBool parses true, false, yes, no, on or off, in any letter case.
func ParseBool(text string) (value, ok bool) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "yes", "on":
		return true, true
	case "false", "no", "off":
		return false, true
	}
	return false, false
}

// decimal matches a decimal number. Commas are not allowed, because "1,500" means 1500 in some
// countries and 1.5 in others.
var decimal = regexp.MustCompile(`^[+-]?(\d+(_\d+)*\.?\d*|\.\d+)([eE][+-]?\d+)?$`)

// ParseFloat parses a finite decimal number. Underscores may group its digits, and leading zeros
// do not make it octal.
func ParseFloat(text string) (value float64, ok bool) {
	text = strings.TrimSpace(text)
	value, err := strconv.ParseFloat(strings.ReplaceAll(text, "_", ""), 64)
	return value, err == nil && decimal.MatchString(text)
}

// threeDecimals matches numbers such as "1.000", which is a thousand in much of Europe.
var threeDecimals = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}\.\d{3}$`)

// exponents maps the suffixes of large numbers to their exponents.
var exponents = map[string]string{"k": "e3", "K": "e3", "M": "e6", "B": "e9", "G": "e9"}

// ParseInt parses a whole number in any form that [ParseFloat] accepts, such as "8.0" or "1e3", or
// with one of the suffixes k, M, and B or G, such as "2.5M". It rejects the ambiguous forms "1.000" and "5m".
func ParseInt(text string) (value int64, ok bool) {
	const maxExact = 1 << 53 // above this, a float64 skips whole numbers
	text = strings.TrimSpace(text)
	if number := strings.TrimRight(text, "kKMBG"); !threeDecimals.MatchString(number) {
		if exponent, found := exponents[text[len(number):]]; found {
			text = number + exponent
		}
	}
	f, ok := ParseFloat(text)
	if !ok {
		return 0, false
	}
	if value, err := strconv.ParseInt(strings.ReplaceAll(text, "_", ""), 10, 64); err == nil {
		return value, true
	}
	if f != math.Trunc(f) || math.Abs(f) >= maxExact || threeDecimals.MatchString(text) {
		return 0, false
	}
	return int64(f), true
}

// durationTerm matches the first number and unit of a duration.
var durationTerm = regexp.MustCompile(`^(\d+\.?\d*|\.\d+) *(\pL+) *`)

// durationUnits lists the spellings of each unit, separated by spaces, with the unit's length as a
// multiple of a unit of [time.ParseDuration].
var durationUnits = []struct {
	names, base string
	factor      int64
}{
	{"ns", "ns", 1},
	{"us µs μs", "us", 1},
	{"ms msec millisecond milliseconds", "ms", 1},
	{"s sec secs second seconds", "s", 1},
	{"m min mins minute minutes", "m", 1},
	{"h hr hrs hour hours", "h", 1},
	{"d day days", "h", 24},
	{"w week weeks", "h", 7 * 24},
}

// ParseDuration accepts the durations of [time.ParseDuration], and also days, weeks, unit names,
// capitals and spaces: "1d", "10 min", "1H 30m". It rejects a number other than 0 without a unit,
// and the unit "M", which may mean months.
func ParseDuration(text string) (value time.Duration, ok bool) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, true
	}
	text, negative := strings.CutPrefix(text, "-")
	for {
		term := durationTerm.FindStringSubmatch(text)
		if term == nil || term[2] == "M" {
			return 0, false
		}
		d, ok := parseTerm(term[1], strings.ToLower(term[2]))
		if !ok || value > math.MaxInt64-d {
			return 0, false
		}
		if value, text = value+d, text[len(term[0]):]; text == "" {
			break
		}
	}
	if negative {
		value = -value
	}
	return value, true
}

func parseTerm(number, unit string) (time.Duration, bool) {
	for _, u := range durationUnits {
		if strings.Contains(" "+u.names+" ", " "+unit+" ") {
			d, err := time.ParseDuration(number + u.base)
			return time.Duration(int64(d) * u.factor), err == nil && int64(d) <= math.MaxInt64/u.factor
		}
	}
	return 0, false
}

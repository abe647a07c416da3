package simulations

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// ops lists the comparison operators, longest first for prefix matching.
var ops = []string{"<=", ">=", "<", ">", "="}

// Holds reports whether x satisfies the bound. An empty bound always holds.
func (b Bound) Holds(x float64) bool {
	switch b.Op {
	case "<":
		return x < b.Value
	case "<=":
		return x <= b.Value
	case "=":
		return x == b.Value
	case ">=":
		return x >= b.Value
	case ">":
		return x > b.Value
	default:
		return true
	}
}

// text formats the bound in drill file syntax.
func (b Bound) text(unit string) string {
	if b.Op == "" {
		return ""
	}
	number := strconv.FormatFloat(b.Value, 'f', -1, 64)
	if unit == "seconds" && b.Value != 0 {
		number += "s"
	}
	if b.Op == "=" {
		return number
	}
	return b.Op + number
}

var errBound = errors.New("the expectation's bound is out of range")

// parseBound parses a bound on a duration, a fraction or percentage, or an integer, according
// to unit.
func parseBound(text string, unit string) (Bound, error) {
	b, number := Bound{Op: "="}, text
	for _, op := range ops {
		if rest, ok := strings.CutPrefix(text, op); ok {
			b.Op, number = op, strings.TrimSpace(rest)
			break
		}
	}
	var err error
	switch unit {
	case "seconds":
		d, ok := userfile.ParseDuration(number)
		b.Value = d.Seconds()
		if !ok || d > maxFor {
			err = errBound
		}
	case "share":
		b.Value, err = parseShare(number)
	default:
		var n uint64
		n, err = strconv.ParseUint(number, 10, 32)
		b.Value = float64(n)
	}
	if err != nil || b.Value < 0 {
		return Bound{}, fmt.Errorf("%q is not a valid bound on %s", text, unitNames[unit])
	}
	return b, nil
}

// unitNames describes each unit for error messages.
var unitNames = map[string]string{
	"seconds": "a duration, like <1.5s",
	"share":   "a share, like <=0.01 or <=1%",
	"count":   "a count, like 0 or <=3",
}

// parseShare parses "0.7" or "70%". The value may exceed 1.
func parseShare(text string) (float64, error) {
	number, percent := strings.CutSuffix(text, "%")
	x, err := strconv.ParseFloat(number, 64)
	if percent {
		x /= 100
	}
	// Some ratios, such as overshoot (load divided by slots), may exceed 1, but a ratio above 1000 is
	// certainly a mistake.
	if err != nil || !(x >= 0 && x <= 1000) {
		return 0, fmt.Errorf("%q is not a valid fraction or percentage", text)
	}
	return x, nil
}

// parsePermille parses a fraction or percentage into thousandths.
func parsePermille(text string, _ reflect.StructTag) (any, error) {
	x, err := parseShare(text)
	if err != nil {
		return nil, err
	}
	thousandths := math.Round(x * 1000)
	if math.Abs(x*1000-thousandths) > 1e-6 {
		return nil, fmt.Errorf("%q must be a multiple of 0.001", text)
	}
	return core.Permille(thousandths), nil
}

func formatPermille(value any, _ reflect.StructTag) string {
	return strconv.FormatFloat(float64(value.(core.Permille))/1000, 'f', -1, 64)
}

// Bound is a constraint on a measure, such as "<1.5s", "<=0.01", "0" or ">=0.3".
type Bound struct {
	Op    string // "<", "<=", "=", ">=" or ">"; empty means no constraint
	Value float64
}

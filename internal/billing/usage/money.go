package usage

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Money is an amount in billionths of the currency unit, and is never negative. JSON represents it as an exact
// decimal number of whole units.
type Money int64

// moneyDecimals is the number of decimal places that Money has.
const moneyDecimals = 9

// Plus returns the sum of m and n, or the largest amount if the sum is larger.
func (m Money) Plus(n Money) Money { return Money(plus(int64(m), int64(n))) }

// String returns the exact amount in whole units, without trailing zeros, such as 0.0000002 or 500.
func (m Money) String() string {
	digits := fmt.Sprintf("%0*d", moneyDecimals+1, int64(m))
	point := len(digits) - moneyDecimals
	return strings.TrimSuffix(digits[:point]+"."+strings.TrimRight(digits[point:], "0"), ".")
}

// MarshalJSON encodes m as [Money.String] does.
func (m Money) MarshalJSON() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalJSON decodes a number without rounding. It accepts exponents, which tools such as jq write for small numbers.
func (m *Money) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return nil
	}
	number, exponent, hasExponent := strings.Cut(strings.ToLower(string(text)), "e")
	if !hasExponent {
		exponent = "0"
	}
	power, errPower := strconv.ParseInt(exponent, 10, 8)
	whole, fraction, _ := strings.Cut(number, ".")
	fraction = strings.TrimRight(fraction, "0")
	zeros := moneyDecimals + int(power) - len(fraction)
	billionths, err := strconv.ParseUint(whole+fraction+strings.Repeat("0", max(0, zeros)), 10, 63)
	if errPower != nil || err != nil || whole == "" || zeros < 0 {
		return fmt.Errorf("%.40s is not an amount from 0 to %s with at most %d decimals", text, Money(math.MaxInt64), moneyDecimals)
	}
	*m = Money(billionths)
	return nil
}

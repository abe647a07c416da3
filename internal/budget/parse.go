package budget

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/rhumb-lb/rhumb/regions/usage"
)

// decimal matches a plain number. It excludes "00" and ".50", which is what a shell leaves of $500 and $1.50.
var decimal = regexp.MustCompile(`^(0|[1-9]\d*)(\.\d+)?$`)

var errTooFine = errors.New("has too many decimals")

// ParseMoney reads an amount such as 500 or 0.20 exactly. Its error has the form "problem; remedy".
func ParseMoney(text string) (usage.Money, error) {
	const decimals = 9
	billionths, err := parseScaled(strings.TrimSpace(text), decimals)
	if err != nil {
		return 0, fmt.Errorf("the amount %.40q %w; write a plain number such as 1500 or 0.20, with no currency", text, err)
	}
	return usage.Money(billionths), nil
}

// countSuffixes holds the power of ten for which each suffix stands.
var countSuffixes = map[string]int{"k": 3, "m": 6, "b": 9, "g": 9, "t": 12}

// ParseCount reads a number of tokens or requests, such as 5000, 200M or 1.5B. Its error has the form "problem; remedy".
func ParseCount(text string) (int64, error) {
	number, power := strings.ReplaceAll(strings.TrimSpace(text), "_", ""), 0
	if last := len(number) - 1; last > 0 {
		if p, ok := countSuffixes[strings.ToLower(number[last:])]; ok {
			number, power = strings.TrimSpace(number[:last]), p
		}
	}
	n, err := parseScaled(number, power)
	if err == nil && power == 0 && strings.Contains(number, ".") { // 5.000 may mean five thousand
		err = errTooFine
	}
	if err != nil {
		return 0, fmt.Errorf("the count %.40q %w; write a whole number such as 5000, or use k, M or B, as in 1.5M", text, err)
	}
	return n, nil
}

// parseScaled returns a number times a power of ten. Its error is a predicate, such as "is negative".
func parseScaled(number string, power int) (int64, error) {
	switch {
	case number == "":
		return 0, errors.New("is empty, perhaps because the shell took a $ for a variable")
	case strings.HasPrefix(number, "-"), strings.HasPrefix(number, "−"):
		return 0, errors.New("is negative")
	case strings.ContainsFunc(number, func(r rune) bool { return unicode.Is(unicode.Sc, r) }):
		return 0, errors.New("has a currency sign")
	case strings.Contains(number, ","):
		return 0, errors.New("has a comma, which can mark either decimals or thousands")
	case !decimal.MatchString(number):
		return 0, errors.New("is not a plain number")
	}
	whole, fraction, _ := strings.Cut(number, ".")
	fraction = strings.TrimRight(fraction, "0")
	if len(fraction) > power {
		return 0, errTooFine
	}
	n, err := strconv.ParseInt(whole+fraction+strings.Repeat("0", power-len(fraction)), 10, 64)
	if err != nil {
		return 0, errors.New("is too large")
	}
	return n, nil
}

package budget

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// decimal matches a plain number. It excludes "00" and ".50", which is what a shell leaves of $500 and $1.50.
var decimal = regexp.MustCompile(`^(0|[1-9]\d*)(\.\d+)?$`)

// thousands matches a number such as 2.500, which in many countries is 2500.
var thousands = regexp.MustCompile(`^[1-9]\d{0,2}\.\d\d0$`)

// ParseMoney reads an amount such as 500 or 0.20 exactly. Its error has the form "problem; remedy".
func ParseMoney(text string) (usage.Money, error) {
	billionths, err := parseBillionths(strings.TrimSpace(text))
	if err != nil {
		return 0, fmt.Errorf("the amount %.40q %w; write a plain number such as 1500 or 0.20, with no currency", text, err)
	}
	return usage.Money(billionths), nil
}

// parseBillionths returns a predicate as its error, such as "is negative".
func parseBillionths(number string) (int64, error) {
	const decimals = 9
	switch {
	case number == "":
		return 0, errors.New("is empty, perhaps because the shell took a $ for a variable")
	case strings.HasPrefix(number, "-"), strings.HasPrefix(number, "−"):
		return 0, errors.New("is negative")
	case strings.ContainsFunc(number, func(r rune) bool { return unicode.Is(unicode.Sc, r) }):
		return 0, errors.New("has a currency sign")
	case strings.Contains(number, ","):
		return 0, errors.New("has a comma, which can mark either decimals or thousands")
	case thousands.MatchString(number):
		return 0, errors.New("has a point that can mark either decimals or thousands (for decimals, drop the last zero)")
	case !decimal.MatchString(number):
		return 0, errors.New("is not a plain number")
	}
	whole, fraction, _ := strings.Cut(number, ".")
	fraction = strings.TrimRight(fraction, "0")
	if len(fraction) > decimals {
		return 0, errors.New("has more than nine decimals")
	}
	n, err := strconv.ParseInt(whole+fraction+strings.Repeat("0", decimals-len(fraction)), 10, 64)
	if err != nil {
		return 0, errors.New("is too large")
	}
	return n, nil
}

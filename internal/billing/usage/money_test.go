package usage

import (
	"math"
	"math/big"
	"testing"
)

func TestMoneyIsExact(t *testing.T) {
	for text, want := range map[string]Money{"0": 0, "0.000000001": 1, "0.2": 2e8, "500": 500e9, "9223372036.854775807": math.MaxInt64} {
		var got Money
		if err := got.UnmarshalJSON([]byte(text)); err != nil || got != want || want.String() != text {
			t.Errorf("%s decodes to %d (%v), and %d prints as %s", text, got, err, want, want)
		}
	}
	if got := Money(math.MaxInt64 - 1).Plus(5); got != math.MaxInt64 {
		t.Errorf("the sum overflowed to %d", got)
	}
}

func FuzzMoneyIsNeverRounded(f *testing.F) {
	for _, text := range []string{"2e-07", "1.50E+3", "-1", "0.0000000001", "9223372037", `"1"`, "", "0,20", "1e"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var got Money
		if got.UnmarshalJSON([]byte(text)) != nil || text == "null" {
			return
		}
		if want, ok := new(big.Rat).SetString(text); !ok || got < 0 || want.Cmp(big.NewRat(int64(got), 1e9)) != 0 {
			t.Errorf("%q decodes to %s", text, got)
		}
	})
}

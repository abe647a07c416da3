package userfile

import (
	"testing"
	"time"
)

func checkParser[T comparable](t *testing.T, parse func(string) (T, bool), good map[string]T, bad ...string) {
	t.Helper()
	for text, want := range good {
		if got, ok := parse(text); !ok || got != want {
			t.Errorf("%q: got %v, %t, want %v", text, got, ok, want)
		}
	}
	for _, text := range bad {
		if got, ok := parse(text); ok {
			t.Errorf("%q was read as %v", text, got)
		}
	}
}

func TestParseBool(t *testing.T) {
	checkParser(t, ParseBool, map[string]bool{"True": true, "YES": true, "on": true, "false": false, "No": false, "Off": false}, "", "1", "maybe")
}

func TestParseFloat(t *testing.T) {
	checkParser(t, ParseFloat, map[string]float64{"0.5": 0.5, ".5": 0.5, "-1e3": -1000, "010": 10, "1_000.5": 1000.5, " 2 ": 2},
		"", "NaN", "inf", ".inf", "1e999", "0x10", "1,5", "_1", "1 000")
}

func TestParseInt(t *testing.T) {
	checkParser(t, ParseInt, map[string]int64{"8": 8, "+8": 8, "8.0": 8, "010": 10, "1e3": 1000, "1_000": 1000, "9007199254740993": 1<<53 + 1},
		"", "1.5", "1.000", "1,000", "0x10", "1e30", "9223372036854775808")
	checkParser(t, ParseInt, map[string]int64{"5M": 5e6, "2.5k": 2500, "1.1M": 1_100_000, "1B": 1e9}, "M", "5m", "5MB", "1.000k", "0.0001k", "1e3k")
}

func TestParseDuration(t *testing.T) {
	checkParser(t, ParseDuration, map[string]time.Duration{
		"0": 0, "1m30s": 90 * time.Second, "1d": 24 * time.Hour, "1.5 Days": 36 * time.Hour, "1w": 168 * time.Hour,
		"10min": 10 * time.Minute, "1H 30m": 90 * time.Minute, "20 S": 20 * time.Second, "-5 ms": -5 * time.Millisecond,
	}, "", "-", "600", "1M", "1y", "s", "1h30", "1,5s", "999999w", "15000w 15000w")
}

func FuzzParseDuration(f *testing.F) {
	f.Add("1.5 days 3m")
	f.Fuzz(func(t *testing.T, text string) {
		if d, ok := ParseDuration(text); ok {
			if again, ok := ParseDuration(d.String()); !ok || again != d {
				t.Errorf("%q is %v, which reads as %v", text, d, again)
			}
		}
	})
}

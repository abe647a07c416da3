package link

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func TestAmounts(t *testing.T) {
	for text, want := range map[string]Share{"0%": 0, "0.5%": 5000, "100%": Whole, "0.0001%": 1} {
		var p Share
		if err := p.UnmarshalText([]byte(text)); err != nil || p != want || p.String() != text {
			t.Errorf("%s: %d %v, %v", text, p, p, err)
		}
	}
	for text, want := range map[string]Rate{"0bit": 0, "512bit": 512, "64kbit": 64 * kbit, "1500kbit": 1500 * kbit, "100Mbit": 100 * mbit, "2Gbit": 2 * gbit} {
		var r Rate
		if err := r.UnmarshalText([]byte(text)); err != nil || r != want || r.String() != text {
			t.Errorf("%s: %d %v, %v", text, r, r, err)
		}
	}
	var r Rate
	if err := r.UnmarshalText([]byte("1.5Mbit")); err != nil || r != 1500*kbit {
		t.Errorf("1.5Mbit: %v, %v", r, err)
	}
	for _, text := range []string{"", "5", "%", "-1%", "101%", "NaN%", "1e99%"} {
		if err := new(Share).UnmarshalText([]byte(text)); err == nil {
			t.Errorf("invalid share %q was accepted", text)
		}
	}
	for _, text := range []string{"", "5", "bit", "5 Mbit", "-1bit", "NaNbit", "101Gbit", "10mbit"} {
		if err := new(Rate).UnmarshalText([]byte(text)); err == nil {
			t.Errorf("invalid rate %q was accepted", text)
		}
	}
}

func TestShapeString(t *testing.T) {
	s := Shape{Delay: 40 * ms, Loss: 1000, Rate: 10 * mbit}
	if got := s.String(); got != "delay 40ms, loss 0.1%, rate 10Mbit" {
		t.Error(got)
	}
	if got := (Shape{}).String(); got != "none" {
		t.Error(got)
	}
	var c Change
	if err := json.Unmarshal([]byte(`{"loss":"0%","jitter":5000000,"cut":true}`), &c); err != nil {
		t.Fatal(err)
	}
	if got := c.Of(s).String(); got != "cut, delay 40ms, jitter 5ms, rate 10Mbit" {
		t.Error(got)
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
	err := Shape{Delay: 2 * time.Minute, Jitter: -1, Loss: -1, Duplicate: Whole + 1, Reorder: -5, Rate: -1, Queue: time.Hour}.Check()
	if err == nil || strings.Count(err.Error(), "must be 0") != 7 {
		t.Errorf("%v", err)
	}
}

// FuzzAmounts checks that formatted shares and rates parse back to the same value.
func FuzzAmounts(f *testing.F) {
	for _, text := range []string{"0.5%", "100%", "1.5Mbit", "100Gbit", "1e3kbit", "0x1p3bit"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var p, q Share
		if p.UnmarshalText([]byte(text)) == nil {
			if err := q.UnmarshalText([]byte(p.String())); err != nil || p != q || p < 0 || p > Whole {
				t.Errorf("%q: %d, then %d, %v", text, p, q, err)
			}
		}
		var r, s Rate
		if r.UnmarshalText([]byte(text)) == nil {
			if err := s.UnmarshalText([]byte(r.String())); err != nil || r != s || r < 0 || r > maxRate {
				t.Errorf("%q: %d, then %d, %v", text, r, s, err)
			}
		}
	})
}

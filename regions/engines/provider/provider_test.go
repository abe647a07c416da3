package provider

import (
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/shape"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func newSet(ledgerWait time.Duration, configs ...Config) *Set {
	s := NewSet(Options{
		Ledger: quota.New("a", 1, epoch), LedgerWait: ledgerWait, OnFree: func(core.ModelName) {},
		Now: func() time.Time { return epoch }, Logger: slog.New(slog.DiscardHandler),
	})
	s.Update(configs)
	return s
}

func config(name string, geographies ...string) Config {
	return Config{Name: name, URL: "https://" + name + ".test/v1", Models: map[core.ModelName]string{"llama": "big"}, Geographies: geographies}
}

func need(residency core.Residency, providers ...string) Need {
	return Need{Providers: providers, Models: []core.ModelName{"other", "llama"}, Residency: residency, Size: quota.Size{Input: 10, Choices: 1, Output: 10}}
}

func TestChoiceFollowsKeyResidencyAndRoom(t *testing.T) {
	us := config("us", "us")
	us.Concurrency = 1
	s := newSet(0, us, config("eu", "eu"), config("unlabelled"))
	for i, c := range []struct {
		need Need
		want string
	}{
		{need("eu", "us", "unlabelled"), ""},
		{need("", "unknown"), ""},
		{Need{Providers: []string{"eu"}, Models: []core.ModelName{"other"}}, ""},
		{need("eu", "us", "unlabelled", "eu"), "eu"},
		{need("", "us", "eu"), "us"},
		{need("", "us", "eu"), "eu"}, // us is now full
	} {
		got := ""
		if r := s.For(c.need); r != nil && r.Ready(epoch) && r.Claim(epoch) {
			got = r.Claimed().Name
		}
		if got != c.want {
			t.Errorf("case %d: claimed %q, want %q", i, got, c.want)
		}
	}
	if got := s.Running()["llama"]; got != 3 {
		t.Errorf("%d requests run", got)
	}
}

func TestDailyCap(t *testing.T) {
	c := config("a")
	c.TokensPerDay = 100
	s, later := newSet(time.Second, c), epoch.Add(time.Second)
	r := s.For(need("", "a"))
	if r.Ready(epoch) || !r.Claim(later) {
		t.Fatal("the provider must open when the wait for earlier counts is over")
	}
	r.Claimed().Use(later, 100)
	r.End()
	s.Update([]Config{c})
	if r = s.For(need("", "a")); r.Ready(later) || r.Claim(later) || !r.Ready(epoch.Add(24*time.Hour)) {
		t.Error("the cap must hold across a reload, until the next day")
	}
}

func TestRequestTriesAProviderAFewTimes(t *testing.T) {
	for status, want := range map[int]int{http.StatusBadRequest: 1, http.StatusBadGateway: maxTries} {
		r, tries := newSet(0, config("a")).For(need("", "a")), 0
		for ; r.Claim(epoch.Add(retryPause)); tries++ {
			r.Claimed().failure.Store(failureOf(status, 0))
			r.Claimed().Done(epoch, core.Outcome{})
			if r.End(); r.Ready(epoch) {
				t.Error("the request may retry at once")
			}
		}
		if tries != want || !r.Exhausted(epoch) {
			t.Errorf("status %d: %d tries, want %d", status, tries, want)
		}
	}
}

func failureOf(status int, retryAfter time.Duration) *failure {
	return &failure{shape.Error{Status: status}, retryAfter}
}

func isPaused(h *health, now time.Time, key string) bool {
	paused, _ := h.paused(now, key)
	return paused
}

func TestPauses(t *testing.T) {
	h, now := newHealth(), epoch
	for i, want := range []float64{0, 0, 1, 2, 4, 8, 16, 30, 30} {
		if h.failed(now, "k", failureOf(500, 0)); h.byKey["k"].until.Sub(now).Seconds() != want {
			t.Fatalf("failure %d pauses for %v", i+1, h.byKey["k"].until.Sub(now))
		}
		now = h.byKey["k"].until
	}
	if h.began(now, "k", false); !isPaused(h, now.Add(time.Second/2), "k") || isPaused(h, now.Add(time.Second), "k") {
		t.Error("a failing provider does not get one request a second")
	}
	h.served(now, "k")
	if h.failed(now, "k", failureOf(500, 0)); isPaused(h, now, "k") {
		t.Error("one failure after a success pauses")
	}
	h.failed(now, "k", failureOf(429, time.Minute))
	h.failed(now, "k", failureOf(429, time.Second))
	if h.served(now, "k"); !isPaused(h, now.Add(59*time.Second), "k") || isPaused(h, now.Add(time.Minute), "k") {
		t.Error("requests that were already running have changed the pause that the provider asked for")
	}
}

func TestOnlyThreeKeysAffectTheOthers(t *testing.T) {
	for _, f := range []*failure{failureOf(429, time.Minute), failureOf(429, 0), failureOf(401, 0), failureOf(500, 0), failureOf(0, 0)} {
		h := newHealth()
		expect := func(now time.Time, isOut bool, state string, keys ...string) {
			t.Helper()
			for range 10 {
				for _, key := range keys {
					h.began(now, key, true)
					h.failed(now, key, f)
				}
			}
			if isPaused(h, now, "other") != isOut || h.silent(now.Add(silentAfter), "other") != isOut || h.report().State != state {
				t.Errorf("status %d from %v: %+v", f.Status, keys, h)
			}
		}
		expect(epoch, false, backends.Suspect, "a", "b")
		expect(epoch, true, backends.Failing, "c")
		h.responded()
		h.served(epoch.Add(time.Minute), "other")
		expect(epoch.Add(time.Minute), false, backends.Serving)
	}
}

func TestPauseCoversOneModel(t *testing.T) {
	c := config("a")
	c.Models["other"] = "small"
	s, n := newSet(0, c), need("", "a")
	r := s.For(n)
	r.Claim(epoch)
	r.Claimed().failure.Store(failureOf(429, time.Minute))
	r.Claimed().Done(epoch, core.Outcome{})
	s.Update([]Config{c})
	if s.For(n).Ready(epoch) {
		t.Error("the limited model is not paused")
	}
	n.Models = n.Models[1:]
	if !s.For(n).Ready(epoch) {
		t.Error("another model is paused")
	}
}

func TestAbandonedRequestLeavesTheCapToOthers(t *testing.T) {
	for name, c := range map[string]struct {
		limit, choices, output, counted int64
	}{
		"choices beyond the key's limit": {100_000, 100_000, 1000, 0},
		"choices within it":              {100_000, 4, 1000, 4000},
		"a huge max_tokens":              {100_000, 1, 1 << 24, 100_000},
		"a key without limits":           {0, 100_000, 1000, 128_000},
	} {
		capped, n := config("a"), need("", "a")
		capped.TokensPerDay = 1_000_000
		n.Limits.TokensPerDay = c.limit
		n.Size = quota.Size{Choices: c.choices, Output: c.output}
		s := newSet(0, capped)
		r := s.For(n)
		if r.Claim(epoch) {
			if !s.For(need("", "a")).Ready(epoch) {
				t.Errorf("%s: the running request blocks others", name)
			}
			r.Claimed().Done(epoch, core.Outcome{End: core.EndClientGone})
			r.Claimed().Use(epoch, c.choices*c.output)
		} else if r.Rejection(epoch) != tooManyChoices {
			t.Errorf("%s: the client learns no reason", name)
		}
		if got := s.opts.Ledger.Used(epoch, r.choices[0].account).TokensPerDay; got != c.counted {
			t.Errorf("%s: %d tokens counted, want %d", name, got, c.counted)
		}
	}
}

func FuzzRetryAfter(f *testing.F) {
	known := map[string]time.Duration{
		"7": 7 * time.Second, "0.5": time.Second / 2, "1e300": time.Minute, "-1": 0, "NaN": 0, "": 0,
		"Fri, 02 Jan 2026 03:05:05 GMT": time.Minute, "Thu, 01 Jan 2026 00:00:00 GMT": 0,
	}
	for value := range known {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		got := retryAfter(value, epoch)
		if want, ok := known[value]; ok && got != want || got < 0 || got > longestRetryAfter {
			t.Errorf("%q gives %v", value, got)
		}
	})
}

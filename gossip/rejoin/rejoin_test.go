package rejoin

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Seeds are joined periodically and failed members every round. Self and live members are
// skipped.
func TestRejoinTargets(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		self, seed, there, away := addr("10.0.0.1:1"), addr("10.0.0.2:1"), addr("10.0.0.3:1"), addr("10.0.0.4:1")
		var mu sync.Mutex
		tried, back := map[netip.AddrPort]int{}, make(chan netip.AddrPort, 1)
		l := New(Options{
			Back:    back,
			Seeds:   func() []string { return []string{self.String(), seed.String(), there.String(), "no port"} },
			Members: func() (alive, missing []netip.AddrPort) { return []netip.AddrPort{there}, []netip.AddrPort{away} },
			Alone:   func() bool { return false },
			Self:    self, Now: time.Now, Log: slog.New(slog.DiscardHandler),
			Join: func(a netip.AddrPort) error {
				mu.Lock()
				defer mu.Unlock()
				tried[a]++
				if a == away {
					return errors.New("nobody there")
				}
				return nil
			},
		})
		ctx, cancel := context.WithTimeout(t.Context(), startupSyncPeriod+time.Minute)
		defer cancel()
		start := time.Now()
		done := make(chan struct{})
		go func() {
			defer close(done)
			l.Run(ctx)
		}()
		<-time.After(startupSyncPeriod + time.Second)
		synctest.Wait()
		mu.Lock()
		if tried[there] < 4 {
			t.Errorf("a newcomer exchanged state %d times, want each 2 to 3 s for 15 s", tried[there])
		}
		clear(tried)
		mu.Unlock()
		back <- there
		synctest.Wait()
		mu.Lock()
		if tried[there] != 1 {
			t.Errorf("a returning member was joined %d times immediately", tried[there])
		}
		clear(tried)
		mu.Unlock()
		<-done
		if got := slices.SortedFunc(maps.Keys(tried), netip.AddrPort.Compare); !slices.Equal(got, []netip.AddrPort{seed, away}) {
			t.Errorf("tried %v after %v, want the seed and the failed member", got, time.Since(start))
		}
		if tried[away] < 18 || tried[seed] < 3 || tried[seed] > 5 {
			t.Errorf("in a minute the missing one was tried %d times and the seed %d times", tried[away], tried[seed])
		}
	})
}

// Isolation is logged after a delay, periodically and on recovery, but not if no peers are
// expected.
func TestIsolationIsLogged(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		expected, alone := false, true
		l := New(Options{
			Members: func() (_, missing []netip.AddrPort) {
				if expected {
					missing = []netip.AddrPort{addr("10.0.0.4:1")}
				}
				return nil, missing
			},
			Alone: func() bool { return alone },
			Join:  func(netip.AddrPort) error { return errors.New("nobody there") },
			Now:   time.Now, Log: slog.New(slog.NewTextHandler(&out, nil)),
		})
		for _, step := range []struct {
			what            string
			expected, alone bool
			lasts           time.Duration
			warnings, infos int
		}{
			{"the first of a fleet", false, true, time.Hour, 0, 0},
			{"the others start, too", true, true, isolationWarnAfter - 5*time.Second, 0, 0},
			{"one is reached", true, false, time.Minute, 0, 0},
			{"a wrong key", true, true, isolationWarnAfter + 5*time.Second, 1, 0},
			{"for long", true, true, 2*isolationWarnInterval + time.Minute, 2, 0},
			{"mended", true, false, time.Minute, 0, 1},
		} {
			expected, alone = step.expected, step.alone
			out.Reset()
			ctx, cancel := context.WithTimeout(t.Context(), step.lasts)
			l.Run(ctx)
			cancel()
			if w, i := strings.Count(out.String(), "level=WARN"), strings.Count(out.String(), "level=INFO"); w != step.warnings || i != step.infos {
				t.Errorf("%s: %d warnings and %d infos, want %d and %d:\n%s", step.what, w, i, step.warnings, step.infos, &out)
			}
			if step.warnings > 0 && !strings.Contains(out.String(), "nobody there") {
				t.Errorf("%s: the warning lacks the cause:\n%s", step.what, &out)
			}
		}
	})
}

func addr(s string) netip.AddrPort { return netip.MustParseAddrPort(s) }

func TestRemovedSeedIsNotWaitedFor(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		removed, there := time.Now().Add(time.Minute), addr("10.0.0.2:1")
		l := New(Options{
			Seeds: func() []string {
				if time.Now().Before(removed) {
					return []string{there.String(), "no port"}
				}
				return []string{there.String()}
			},
			Members: func() (alive, missing []netip.AddrPort) { return []netip.AddrPort{there}, nil },
			Alone:   func() bool { return false },
			Join:    func(netip.AddrPort) error { return nil },
			Now:     time.Now,
			Log:     slog.New(slog.DiscardHandler),
		})
		go l.Run(t.Context())
		for _, want := range []bool{false, true} {
			if <-time.After(50 * time.Second); l.Reached() != want {
				t.Errorf("Reached is %v, %v after the removal", !want, time.Since(removed))
			}
		}
	})
}

package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestWaitForFailover polls a fake director that returns the given answers in order and then repeats
// the last.
func TestWaitForFailover(t *testing.T) {
	broken := errors.New("SERVFAIL")
	for _, tt := range []struct {
		name    string
		answers []core.RegionID
		err     error
		after   time.Duration
		want    string // error substring; empty for success
	}{
		{"at once", []core.RegionID{Heir}, nil, 0, ""},
		{"later", []core.RegionID{Victim, Victim, Heir}, nil, 2 * PollEvery, ""},
		{"back once", []core.RegionID{Heir, Heir, Victim, Heir}, nil, 3 * PollEvery, ""},
		{"never", []core.RegionID{Victim}, nil, 0, "still routing to"},
		{"to a third region", []core.RegionID{Victim, "ap-northeast"}, nil, 0, "failed over to ap-northeast"},
		{"no answer", []core.RegionID{Victim, ""}, broken, 0, "SERVFAIL"},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			left := tt.answers
			after, err := waitForFailover(t.Context(), time.Now(), func(context.Context) (core.RegionID, error) {
				id := left[0]
				left = left[min(1, len(left)-1):]
				if id == "" {
					return "", tt.err
				}
				return id, nil
			}, []core.RegionID{Heir})
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) || after != tt.after {
				t.Errorf("%s: %v, %v, want %v, %q", tt.name, after, err, tt.after, tt.want)
			}
		})
	}
}

func TestWaitForVictim(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		recovers := time.Now().Add(Patience + time.Second)
		lookups := []lookup{
			{"ns1", func(context.Context) (core.RegionID, error) { return Victim, nil }},
			{"ns2", func(context.Context) (core.RegionID, error) {
				if time.Now().Before(recovers) {
					return Heir, nil
				}
				return Victim, nil
			}},
		}
		if err := waitForVictim(t.Context(), lookups); err == nil || !strings.Contains(err.Error(), "ns2 returned us-east") {
			t.Errorf("before the recovery: %v", err)
		}
		if err := waitForVictim(t.Context(), lookups); err != nil || time.Now().Before(recovers) {
			t.Errorf("returned %v after the recovery: %v", time.Since(recovers), err)
		}
	})
}

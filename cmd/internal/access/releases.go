package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// startWait is how long a member that has just started may take to report its release.
	startWait = 1500 * time.Millisecond
	// reportWait is how long members may take to report their releases to a director that has just started.
	reportWait = 7 * time.Second
)

// ErrUnchecked means that [CheckReleases] could not list the members. The error also wraps the cause.
var ErrUnchecked = errors.New("nothing was changed, because the members' releases could not be checked")

// fetcher reads a path of the admin API.
type fetcher = func(ctx context.Context, path string, out any) error

// CheckReleases returns an error while a running member is older than the previous release, because it may ignore a change.
// Members that are down or have not reported only cause warnings, so that no outage blocks a change.
func CheckReleases(ctx context.Context, fetch fetcher) (warnings []string, err error) {
	_, found, err := awaitReports(ctx, fetch, startWait)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnchecked, err)
	}
	if len(found.older) > 0 {
		return nil, refusal("upgrade and restart " + SomeOf(found.older))
	}
	if len(found.silent) > 0 {
		warnings = append(warnings, fmt.Sprintf("these members have not reported their release, which must be %s or later: %s", diagnostics.PreviousRelease, SomeOf(found.silent)))
	}
	if len(found.down) > 0 {
		warnings = append(warnings, fmt.Sprintf("these members are down, and must return with release %s or later: %s", diagnostics.PreviousRelease, SomeOf(found.down)))
	}
	return warnings, nil
}

func refusal(remedy string) error {
	return fmt.Errorf("nothing was changed, because every member must run release %s or later: %s. Until then, rhumb keys revoke still works",
		diagnostics.PreviousRelease, remedy)
}

// awaitReports returns the overview once all running members have reported their releases, or the wait is over.
func awaitReports(ctx context.Context, fetch fetcher, wait time.Duration) (*adminapi.Overview, unsupported, error) {
	for end := time.Now().Add(wait); ; {
		o := new(adminapi.Overview)
		if err := fetch(ctx, overviewPath, o); err != nil {
			return nil, unsupported{}, err
		}
		if found := classifyMembers(o); len(found.silent) == 0 || !time.Now().Before(end) {
			return o, found, nil
		}
		if !wakeup.Sleep(ctx, time.Second/2) {
			return nil, unsupported{}, ctx.Err()
		}
	}
}

// unsupported names the members that are not known to run the previous release or a later one.
type unsupported struct {
	older  []string
	silent []string // running, and without a report
	down   []string // except agents that others have replaced
}

func classifyMembers(o *adminapi.Overview) (u unsupported) {
	isOlder := func(m diagnostics.Member) bool { return m.Name == o.Director && !m.IsSupported() }
	if len(o.Members) == 0 || slices.ContainsFunc(o.Members, isOlder) {
		if o.Standalone {
			return unsupported{older: []string{"the running gateway"}}
		}
		// A director drops what it does not know from the reports of the others, so they cannot be judged.
		return unsupported{older: []string{o.Director}}
	}
	for _, m := range o.Members {
		replaces := func(other diagnostics.Member) bool {
			return m.Role == "agent" && other.Role == "agent" && other.Region == m.Region && !other.Down
		}
		switch {
		case m.IsSupported(), m.Down && slices.ContainsFunc(o.Members, replaces):
		case m.Down:
			u.down = append(u.down, m.Name)
		case m.Version == "":
			u.silent = append(u.silent, m.Name)
		default:
			u.older = append(u.older, m.Name)
		}
	}
	return u
}

package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// reportWait is how long members may take to report their releases to a director that has just started.
const reportWait = 7 * time.Second

// ErrUnchecked means that [CheckReleases] could not list the members. The error also wraps the cause.
var ErrUnchecked = errors.New("nothing was changed, because the members' releases could not be checked")

// CheckReleases returns an error while a running member is older than the previous release, because it may ignore a change.
// Members that are down only cause a warning, so that an outage blocks no change. fetch reads a path of the admin API.
func CheckReleases(ctx context.Context, fetch func(ctx context.Context, path string, out any) error) (warnings []string, err error) {
	for end := time.Now().Add(reportWait); ; {
		var o adminapi.Overview
		if err := fetch(ctx, overviewPath, &o); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnchecked, err)
		}
		found := classifyMembers(&o)
		if len(found.older) > 0 || len(found.silent) == 0 || time.Now().After(end) {
			return found.warnings(), found.refusal()
		}
		if !wakeup.Sleep(ctx, time.Second/2) {
			return nil, ctx.Err()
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

func (u unsupported) warnings() []string {
	if len(u.down) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("these members are down, and must return with release %s or later: %s", diagnostics.PreviousRelease, SomeOf(u.down))}
}

func (u unsupported) refusal() error {
	var remedies []string
	if len(u.older) > 0 {
		remedies = append(remedies, "upgrade and restart "+SomeOf(u.older))
	}
	if len(u.silent) > 0 {
		remedies = append(remedies, "no release was reported by "+SomeOf(u.silent)+", so upgrade, reconnect or stop each")
	}
	if remedies == nil {
		return nil
	}
	return fmt.Errorf("nothing was changed, because every member must run release %s or later: %s. Until then, rhumb keys revoke still works",
		diagnostics.PreviousRelease, strings.Join(remedies, "; "))
}

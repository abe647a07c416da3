package tour

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// recoveryTimeout bounds the wait for a cluster to start or recover. Directors hold a recovered
// region out of service for a time that doubles with each failure (flap damping), so one or two
// extra failures caused by a stalled machine would exceed [client.Patience].
const recoveryTimeout = 90 * time.Second

// WaitRecovery is like [client.Until], but allows time for flap damping.
func WaitRecovery(ctx context.Context, cond func() error) error {
	if err := wakeup.Poll(ctx, client.PollEvery, recoveryTimeout, cond); err != nil {
		return fmt.Errorf("cluster not ready: %w", err)
	}
	return nil
}

// Checker checks a demo cluster from the outside, as its clients see it.
type Checker struct {
	Client *client.Client
	Layout layout.Layout
}

// DNS checks that every director resolves name to the wanted region, over both
// UDP and TCP.
func (c Checker) DNS(ctx context.Context, name string, from client.Home, want core.RegionID) error {
	for d := range layout.Directors {
		for _, tcp := range []bool{false, true} {
			got, err := c.Client.Ask(ctx, d, tcp, name, from)
			if err != nil {
				return err
			}
			if got != want {
				return fmt.Errorf("%s resolved %s to %s for a client in %s, want %s", layout.DirectorName(d), name, got, from.Name, want)
			}
		}
	}
	return nil
}

// WaitNearest waits until every director routes the client to its nearest
// region, by DNS and by redirect.
func (c Checker) WaitNearest(ctx context.Context, from client.Home) error {
	return WaitRecovery(ctx, func() error {
		for d := range layout.Directors {
			got, err := c.Client.Redirected(ctx, d, from)
			if err != nil {
				return err
			}
			if got != from.Nearest {
				return fmt.Errorf("%s redirected a client in %s to %s, want %s", layout.DirectorName(d), from.Name, got, from.Nearest)
			}
		}
		return c.DNS(ctx, layout.Zone, from, from.Nearest)
	})
}

// Completion sends q to the base URL and checks that the wanted region returns
// a complete response.
func (c Checker) Completion(ctx context.Context, base string, q client.Question, want core.RegionID) error {
	g, err := c.Client.Generate(ctx, base, q, nil)
	if err == nil && g.Region != want {
		err = fmt.Errorf("request was served by %q, want %s", g.Region, want)
	}
	if err != nil {
		return fmt.Errorf("request for %s from %s via %s: %w", q.Model, q.From.Name, base, err)
	}
	return nil
}

// GeoRouting is a step that checks that every client is routed to its nearest
// region.
func (c Checker) GeoRouting(ctx context.Context) (string, error) {
	var routes []string
	for _, h := range client.Homes {
		if err := c.WaitNearest(ctx, h); err != nil {
			return "", err
		}
		routes = append(routes, fmt.Sprintf("%s → %s", h.Name, h.Nearest))
	}
	return strings.Join(routes, "   "), nil
}

// Failover injects a fault and checks that every director moves London's
// clients to the next nearest region, and that requests complete there. It
// returns a summary of the failover times.
func (c Checker) Failover(ctx context.Context, inject func() error) (string, error) {
	took, err := c.Client.Failover(ctx, inject, client.Heir)
	if err != nil {
		return "", err
	}
	summary := "failed over to " + client.Heir + " after"
	for _, m := range took {
		summary += fmt.Sprintf(" %.2f s (%s)", m.After.Seconds(), m.By)
	}
	q := client.Question{Model: "llama", Tokens: 8, From: client.Homes[0]}
	for d := range layout.Directors {
		if err := c.Completion(ctx, c.Layout.RedirectURL(d), q, client.Heir); err != nil {
			return "", err
		}
	}
	return summary, nil
}

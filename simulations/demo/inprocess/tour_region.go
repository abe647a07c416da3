package inprocess

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// endlessStream is a request whose response streams for at least 100 s (5,000 tokens of 20 ms),
// longer than any step of the smoke test.
var endlessStream = client.Question{Model: "llama", Tokens: 5000, From: client.Homes[0]}

// failDuringStream takes a region down during a stream and checks that the client does not mistake
// the partial stream for a complete one. If resets is true, the fault must end the stream.
// Otherwise the stream stalls until the client cancels it.
func (t *smokeTest) failDuringStream(ctx context.Context, resets bool, inject func() error) (string, error) {
	streamCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := t.client.Open(streamCtx, t.l.RedirectURL(1), endlessStream)
	if err != nil {
		return "", err
	}
	summary, err := t.check.Failover(ctx, inject)
	if err != nil {
		return "", err
	}
	if !resets {
		cancel()
	}
	if err := s.Wait(ctx); err != nil {
		return "", err
	}
	switch {
	case s.Got.Region != client.Victim:
		return "", fmt.Errorf("in-flight stream was served by %s, want %s", s.Got.Region, client.Victim)
	case s.Err == nil || errors.Is(s.Err, client.ErrShort):
		return "", fmt.Errorf("in-flight stream: %w after %d events", client.ErrShort, s.Got.Events)
	}
	return summary, nil
}

func (t *smokeTest) blackHoleRegion(ctx context.Context) (string, error) {
	summary, err := t.failDuringStream(ctx, false, func() error { return t.w.Darken(client.Victim) })
	return summary + "\nthe in-flight stream stalled and was not reported as complete", err
}

func (t *smokeTest) killRegion(ctx context.Context) (string, error) {
	summary, err := t.failDuringStream(ctx, true, func() error { return t.w.Kill(client.Victim) })
	return summary + "\nthe in-flight stream was interrupted and the client received an error", err
}

func (t *smokeTest) healRegion(ctx context.Context) (string, error) {
	if err := t.w.Heal(ctx, client.Victim); err != nil {
		return "", err
	}
	return "London → eu-west again", t.waitRecovered(ctx)
}

// waitRecovered waits until all regions are ready and London is routed to its nearest one.
func (t *smokeTest) waitRecovered(ctx context.Context) error {
	if err := t.w.Ready(ctx); err != nil {
		return err
	}
	return t.check.WaitNearest(ctx, client.Homes[0])
}

// crashAllPods crashes all pods of one region at once. Its gateway stays up and must spill
// over from the very first request.
func (t *smokeTest) crashAllPods(ctx context.Context) (string, error) {
	forwarded := make(chan error, 1)
	summary, err := t.check.Failover(ctx, func() error {
		var crashes sync.WaitGroup
		for _, p := range t.victim.pods {
			crashes.Go(p.Crash)
		}
		crashes.Wait()
		go func() {
			forwarded <- t.check.Completion(ctx, t.l.GatewayURL(t.victim.index), client.Question{Model: "llama", Tokens: 8, From: client.Homes[0]}, client.Heir)
		}()
		return nil
	})
	if err != nil {
		return "", err
	}
	if err := <-forwarded; err != nil {
		return "", err
	}
	for d, n := range t.w.directors {
		if p := n.Table().Place(client.Victim); p == nil || p.Verdict.State != director.Ready {
			return "", fmt.Errorf("%s does not see %s as ready although its agent is healthy", layout.DirectorName(d), client.Victim)
		}
	}
	return summary + "\nrequests to its gateway spill over to " + client.Heir, nil
}

func (t *smokeTest) drainRegion(ctx context.Context) (string, error) {
	// On the slowed pods, 100 tokens take 20 s, which is the timeout for a failover. The stream is
	// therefore still running when the drain takes effect.
	const tokens = 100
	t.victim.slowPods(podSlowdown)
	defer t.victim.slowPods(1)
	s, err := t.client.Open(ctx, t.l.RedirectURL(1), client.Question{Model: "llama", Tokens: tokens, From: client.Homes[0]})
	if err != nil {
		return "", err
	}
	summary, err := t.check.Failover(ctx, func() error { return t.w.Drain(client.Victim, true) })
	if err != nil {
		return "", err
	}
	if !s.Under() {
		return "", errors.New("in-flight stream ended before the drain took effect")
	}
	t.victim.slowPods(1)
	if err := s.Wait(ctx); err != nil {
		return "", err
	}
	if s.Err != nil || s.Got.Region != client.Victim {
		return "", errors.Join(fmt.Errorf("in-flight stream failed or was misrouted: served by %s, %d of %d events", s.Got.Region, s.Got.Events, tokens), s.Err)
	}
	return summary + "\nthe in-flight stream completed", nil
}

func (t *smokeTest) undrainRegion(ctx context.Context) (string, error) {
	if err := t.w.Drain(client.Victim, false); err != nil {
		return "", err
	}
	return t.healRegion(ctx)
}

func (t *smokeTest) forEachRegion(do func(region string) error) error {
	var errs []error
	for _, p := range layout.Places {
		errs = append(errs, do(string(p.ID)))
	}
	return errors.Join(errs...)
}

// waitForRedirects waits until the responses of both redirectors satisfy cond. Meanwhile every
// DNS query must still return a region, even one that is down.
func (t *smokeTest) waitForRedirects(ctx context.Context, cond func(status int, head http.Header) bool) (time.Duration, error) {
	at := time.Now()
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	err := client.Until(ctx, func() error {
		for d := range layout.Directors {
			for _, h := range client.Homes {
				if _, err := t.client.Ask(ctx, d, false, layout.Zone, h); err != nil {
					giveUp() // a single failed query fails the step
					return err
				}
			}
			status, head, err := t.client.Refer(ctx, d, client.Homes[0])
			if err != nil {
				return err
			}
			if !cond(status, head) {
				return fmt.Errorf("unexpected response from the redirector of %s: status %d, headers %v", layout.DirectorName(d), status, head)
			}
		}
		return nil
	})
	return time.Since(at), err
}

func (t *smokeTest) killAllRegions(ctx context.Context) (string, error) {
	if err := t.forEachRegion(t.w.Kill); err != nil {
		return "", err
	}
	took, err := t.waitForRedirects(ctx, func(status int, head http.Header) bool {
		return status == http.StatusTemporaryRedirect && head.Get("Rhumb-Degraded") == "all-lost"
	})
	if err != nil {
		return "", err
	}
	for d := range layout.Directors {
		reply, err := dnstest.Ask(ctx, dnstest.Query{Server: t.l.DNS(d), Name: layout.Zone, Subnet: core.Unit(client.Homes[0].Addr)})
		if err != nil {
			return "", err
		}
		if len(reply.EDE) == 0 {
			return "", fmt.Errorf("DNS answer from %s has no Extended DNS Error although all regions are down", layout.DirectorName(d))
		}
	}
	err = t.forEachRegion(func(region string) error { return t.w.Heal(ctx, region) })
	if err := errors.Join(err, t.waitRecovered(ctx)); err != nil {
		return "", err
	}
	return fmt.Sprintf("DNS kept answering; redirects reported all-lost after %.2f s; all regions recovered", took.Seconds()), nil
}

func (t *smokeTest) drainAllRegions(ctx context.Context) (string, error) {
	if err := t.forEachRegion(func(region string) error { return t.w.Drain(region, true) }); err != nil {
		return "", err
	}
	took, err := t.waitForRedirects(ctx, func(status int, _ http.Header) bool {
		for _, n := range t.w.directors {
			if !n.Table().Services["llama"].Barred {
				return false
			}
		}
		return status == http.StatusTemporaryRedirect
	})
	if err != nil {
		return "", err
	}
	if err := t.check.Completion(ctx, t.l.GatewayURL(1), client.Question{Model: "llama", Tokens: 8, From: client.Homes[0]}, client.Victim); err != nil {
		return "", fmt.Errorf("a drained region must still serve direct requests: %w", err)
	}
	err = t.forEachRegion(func(region string) error { return t.w.Drain(region, false) })
	if err := errors.Join(err, t.waitRecovered(ctx)); err != nil {
		return "", err
	}
	return fmt.Sprintf("the drains took effect after %.2f s; DNS and redirectors kept answering; all regions undrained", took.Seconds()), nil
}

package world

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptrace"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/client"
	"github.com/rhumb-lb/rhumb/simulations/internal/tour"
	"github.com/rhumb-lb/rhumb/simulations/layout"
)

// tour visits a running world and checks what it promises.
type smokeTest struct {
	w      *World
	l      layout.Layout
	client *client.Client
	check  tour.Checker
}

// Check runs the tour on a running world and reports to out: each step with its
// time. The error joins the steps that failed.
func (w *World) Check(ctx context.Context, out io.Writer) error {
	t := &smokeTest{w: w, l: w.opts.Layout, client: client.New(w.opts.Layout)}
	defer t.client.Close()
	t.check = tour.Checker{Client: t.client, Layout: t.l}
	return tour.Run(ctx, out, []tour.Step{
		{Name: "both directors see three regions", Run: t.up},
		{Name: "clients on three continents query both directors over UDP and TCP", Run: t.check.GeoRouting},
		{Name: "a streamed completion follows the redirect", Run: t.streamed},
		{Name: "a pod crashes during 50 generate and 50 generate_stream requests", Run: t.crashed},
		{Name: "a region is black-holed", Run: t.darkened},
		{Name: "the region recovers", Run: t.healed},
		{Name: "a region is killed", Run: t.killed},
		{Name: "the region is restarted", Run: t.healed},
		{Name: "every pod of a region crashes while its agent stays up", Run: t.emptied},
		{Name: "the pods are restarted", Run: t.healed},
		{Name: "a region is drained during a stream", Run: t.drained},
		{Name: "the region is undrained", Run: t.undrained},
		{Name: "a model is served by only two regions", Run: t.scarce},
		{Name: "all regions are killed", Run: t.allLost},
		{Name: "all regions are drained", Run: t.allDrained},
		{Name: "gossip links get 100 ms of delay and 10% packet loss", Run: t.stormy},
	})
}

func (t *smokeTest) up(ctx context.Context) (string, error) {
	return "three regions, nine pods, two directors", t.w.Ready(ctx)
}

func (t *smokeTest) streamed(ctx context.Context) (string, error) {
	const tokens = 8
	s, err := t.w.site(client.Victim)
	if err != nil {
		return "", err
	}
	fresh := client.New(t.l)
	defer fresh.Close()
	for _, again := range []bool{false, true} {
		var hops []hop
		completed, running := done(s, "llama"), false
		g, err := fresh.Generate(traced(ctx, &hops), t.l.RedirectURL(0), client.Question{Model: "llama", Tokens: tokens, From: client.Homes[0]}, func() {
			running = done(s, "llama") == completed
		})
		switch {
		case err != nil:
			return "", err
		case g.Region != client.Victim:
			return "", fmt.Errorf("served by %s, want %s", g.Region, client.Victim)
		case !running:
			return "", errors.New("response was buffered: the first event arrived after generation finished")
		}
		if want := []hop{{t.l.Redirect(0).String(), again}, {t.l.Gateway(s.index).String(), again}}; !slices.Equal(hops, want) {
			return "", fmt.Errorf("request used connections %v, want %v", hops, want)
		}
		if err := client.Until(ctx, func() error { return idle(s) }); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d events, delivered incrementally; a second request reused both connections", tokens), nil
}

// hop is a connection that a request went over.
type hop struct {
	to     string
	reused bool
}

// traced notes the connections over which a request goes, and goes on where it is
// redirected.
func traced(ctx context.Context, hops *[]hop) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		*hops = append(*hops, hop{c.Conn.RemoteAddr().String(), c.Reused})
	}})
}

// done is how many requests for a model a region's pods have completed.
func done(s *site, model string) int64 {
	var n int64
	for _, p := range s.pods {
		n += p.Stats(model).Completed
	}
	return n
}

// idle is nil when no request is on the region's pods.
func idle(s *site) error {
	for _, p := range s.pods {
		for _, m := range s.Models {
			if n := p.Stats(m).InFlight; n > 0 {
				return fmt.Errorf("%d requests in flight in %s", n, s.ID)
			}
		}
	}
	return nil
}

func (t *smokeTest) scarce(ctx context.Context) (string, error) {
	// From Tokyo, Dublin is nearer than Ashburn over the pole, but not by cable.
	tokyo, want := client.Homes[1], regions.ID("us-east")
	if err := t.check.DNS(ctx, "mistral."+layout.Zone, tokyo, want); err != nil {
		return "", err
	}
	// Who asks Tokyo's gateway all the same is forwarded one hop, soon after the plan has changed:
	// gateways hear of it by gossip.
	for end := time.Now().Add(3 * time.Second); ; {
		err := t.check.Completion(ctx, t.l.GatewayURL(2), client.Question{Model: "mistral", Tokens: 4, From: tokyo}, want)
		if err == nil {
			break
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return "", err
		}
		client.Pause(ctx, 100*time.Millisecond)
	}
	return "mistral from Tokyo → us-east, by DNS and by spillover from ap-northeast", nil
}

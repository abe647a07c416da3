package inprocess

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptrace"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/internal/tour"
)

// smokeTest holds the state shared by the steps of [World.Check].
type smokeTest struct {
	w      *World
	l      layout.Layout
	client *client.Client
	check  tour.Checker
	victim *site
}

// Check runs the smoke test on a running cluster and prints each step's result and
// duration to out. It returns the joined errors of the failed steps.
func (w *World) Check(ctx context.Context, out io.Writer) error {
	t := &smokeTest{w: w, l: w.opts.Layout, client: client.New(w.opts.Layout)}
	t.victim, _ = w.site(client.Victim) // it is one of layout.Places
	defer t.client.Close()
	t.check = tour.Checker{Client: t.client, Layout: t.l}
	return tour.Run(ctx, out, []tour.Step{
		{Name: "both directors see three regions", Run: t.checkReady},
		{Name: "clients on three continents query both directors over UDP and TCP", Run: t.check.GeoRouting},
		{Name: "a streamed completion follows the redirect", Run: t.checkStreaming},
		{Name: "a pod crashes during 50 generate and 50 generate_stream requests", Run: t.crashPod},
		{Name: "a region is black-holed", Run: t.blackHoleRegion},
		{Name: "the region recovers", Run: t.healRegion},
		{Name: "a region is killed", Run: t.killRegion},
		{Name: "the region is restarted", Run: t.healRegion},
		{Name: "every pod of a region crashes while its agent stays up", Run: t.crashAllPods},
		{Name: "the pods are restarted", Run: t.healRegion},
		{Name: "a region is drained during a stream", Run: t.drainRegion},
		{Name: "the region is undrained", Run: t.undrainRegion},
		{Name: "a model is served by only two regions", Run: t.checkPartialModel},
		{Name: "all regions are killed", Run: t.killAllRegions},
		{Name: "all regions are drained", Run: t.drainAllRegions},
		{Name: "gossip links get 100 ms of delay and 10% packet loss", Run: t.impairGossip},
	})
}

func (t *smokeTest) checkReady(ctx context.Context) (string, error) {
	return "three regions, nine pods, two directors", t.w.Ready(ctx)
}

func (t *smokeTest) checkStreaming(ctx context.Context) (string, error) {
	// 50 tokens take at least 1 s, so that a scheduling delay is not mistaken for buffering.
	const tokens = 50
	s := t.victim
	fresh := client.New(t.l)
	defer fresh.Close()
	for _, again := range []bool{false, true} {
		var hops []hop
		completed, running := completedRequests(s, "llama"), false
		g, err := fresh.Generate(traced(ctx, &hops), t.l.RedirectURL(0), client.Question{Model: "llama", Tokens: tokens, From: client.Homes[0]}, func() {
			running = completedRequests(s, "llama") == completed
		})
		switch {
		case err != nil:
			return "", err
		case g.Region != client.Victim:
			return "", fmt.Errorf("request was served by %s, want %s", g.Region, client.Victim)
		case !running:
			return "", errors.New("response was buffered: the first event arrived after generation finished")
		}
		if want := []hop{{t.l.Redirect(0).String(), again}, {t.l.Gateway(s.index).String(), again}}; !slices.Equal(hops, want) {
			return "", fmt.Errorf("a redirected request should use one connection to the redirector and one to the "+
				"gateway, both new for the first request and reused for the second: got %+v, want %+v", hops, want)
		}
		if err := client.Until(ctx, func() error { return checkIdle(s) }); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d events, delivered incrementally; a second request reused both connections", tokens), nil
}

// hop is a connection used by a request.
type hop struct {
	to     string
	reused bool
}

// traced returns a context that records a request's connections in hops, including those
// after a redirect.
func traced(ctx context.Context, hops *[]hop) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		*hops = append(*hops, hop{c.Conn.RemoteAddr().String(), c.Reused})
	}})
}

// completedRequests returns the number of requests for a model that the region's pods have completed.
func completedRequests(s *site, model string) int64 {
	var n int64
	for _, p := range s.pods {
		n += p.Stats(model).Completed
	}
	return n
}

// checkIdle returns an error if any pod of the region has a request in flight.
func checkIdle(s *site) error {
	for _, p := range s.pods {
		for _, m := range s.Models {
			if n := p.Stats(m).InFlight; n > 0 {
				return fmt.Errorf("a pod still has %d requests in flight in %s, want none", n, s.ID)
			}
		}
	}
	return nil
}

func (t *smokeTest) checkPartialModel(ctx context.Context) (string, error) {
	// Tokyo's own region does not serve mistral. Of the other two, eu-west (Dublin) is nearer by
	// great-circle distance, but us-east (Ashburn) is nearer by cable and should be chosen.
	tokyo, want := client.Homes[1], core.RegionID("us-east")
	if err := t.check.DNS(ctx, "mistral."+layout.Zone, tokyo, want); err != nil {
		return "", err
	}
	// A request sent directly to Tokyo's gateway must spill over to the same region. Retry, because
	// the gateway may not yet have received the current plan by gossip.
	err := client.Until(ctx, func() error {
		return t.check.Completion(ctx, t.l.GatewayURL(2), client.Question{Model: "mistral", Tokens: 4, From: tokyo}, want)
	})
	if err != nil {
		return "", err
	}
	return "mistral from Tokyo → us-east, by DNS and by spillover from ap-northeast", nil
}

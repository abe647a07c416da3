// Package background sends light, steady traffic to a demo cluster from clients around the world.
package background

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

const (
	// A request every 200 ms for 50 tokens keeps about 5 requests running. One region has 24 slots per model, so
	// the traffic does not push clients away from their nearest healthy region.
	interval = 200 * time.Millisecond
	tokens   = 50

	// One request in mistralEvery is for mistral. Its responses are longer, so that one is always running.
	mistralEvery  = 16
	mistralTokens = 200

	// One request in trialEvery has the trial's key, which is half as many again as its limit allows.
	trialEvery = 40

	// For the first provingTime, provingClients keep each pod's 8 slots nearly full. Light traffic alone would never show what
	// the pods can carry, so What if would stay unproven.
	provingTime    = 20 * time.Second
	provingClients = 7

	// timeout ends requests to a black-holed region, which would otherwise pile up.
	timeout = 15 * time.Second
)

// countries lists where requests come from, in turn. Neighbors in the list are far apart, which keeps each region's
// load even. Its length has no factor in common with mistralEvery, so every country uses both models.
var countries = []core.CellID{
	"US", "DE", "JP", "BR", "GB", "IN", "US", "FR", "KR", "MX", "ZA", "AU", "US", "SE", "JP", "CA", "NG", "ID", "AR", "ES", "SG", "US", "DE",
}

// Run sends requests through the redirectors until ctx is canceled. It ignores failed requests, since the demo's user
// injects faults on purpose. keys is nil if the cluster has none.
//
// Every other request for mistral goes straight to a region that lacks it, as from a client with a fixed address, and
// so spills over.
func Run(ctx context.Context, at layout.Layout, keys Tokens) error {
	earth, err := geo.Default()
	if err != nil {
		return err
	}
	networks := earth.Samples(func(core.CellID) int { return 1 }, 0)
	withoutMistral := slices.IndexFunc(layout.Places, func(p layout.Place) bool { return !slices.Contains(p.Models, "mistral") })
	c := client.New(at)
	defer c.Close()
	var requests sync.WaitGroup
	defer requests.Wait()
	requests.Go(func() { provePods(ctx, c, at) })
	for n := range wakeup.Every(ctx, interval) {
		q := client.Question{Model: "llama", Tokens: tokens, From: client.Home{Addr: networks[countries[n%len(countries)]][0].Addr()}}
		to := at.RedirectURL(n % layout.Directors)
		switch {
		case n%mistralEvery == mistralEvery-1:
			q.Model, q.Tokens, q.Key = "mistral", mistralTokens, keys[batchKey]
			if n/mistralEvery%2 == 0 {
				to = "http://" + at.Gateway(withoutMistral).String()
			}
		case n%trialEvery == 0:
			q.Key = keys[trialKey]
		default:
			q.Key = keys[chatKey]
		}
		requests.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			_, _ = c.Generate(ctx, to, q, nil)
		})
	}
	return nil
}

// provePods runs a short load test on every model in every region.
func provePods(ctx context.Context, c *client.Client, at layout.Layout) {
	end := time.Now().Add(provingTime)
	ctx, cancel := context.WithDeadline(ctx, end.Add(timeout))
	defer cancel()
	var clients sync.WaitGroup
	defer clients.Wait()
	for i, place := range layout.Places {
		for _, model := range place.Models {
			q := client.Question{Model: model, Tokens: tokens, From: client.Homes[0], IsLoadTest: true}
			for range provingClients * layout.PodsPerRegion {
				clients.Go(func() {
					for time.Now().Before(end) {
						if _, err := c.Generate(ctx, at.GatewayURL(i), q, nil); err != nil {
							return
						}
					}
				})
			}
		}
	}
}

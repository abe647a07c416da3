package main

import (
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

// laneStagger keeps the lanes from needing the CPU all at once.
const laneStagger = 37 * time.Millisecond

type seconds float64

func (s seconds) duration() time.Duration { return time.Duration(s * seconds(time.Second)) }

func since(t time.Time) seconds { return seconds(time.Since(t).Seconds()) }

type plan struct {
	// Lanes has each router's URLs. Seed decides which of them gets a call.
	Lanes [][]string `json:"lanes"`
	Seed  int64      `json:"seed"`
	Calls []call     `json:"calls"`
	// Calls are sent for Length, and cut off after Drain more.
	Length seconds `json:"length"`
	Drain  seconds `json:"drain"`
	// Routes, if not empty, has a route for each lane.
	Routes []route `json:"routes"`
	// Parts holds the pieces of bodies, so that a conversation's history is stored once.
	Parts []string `json:"parts"`
}

// A call is sent at At. If After is the index of an earlier call, it also waits until Pause after that one's end.
type call struct {
	At    seconds         `json:"at"`
	After *int            `json:"after"`
	Pause seconds         `json:"pause"`
	Body  json.RawMessage `json:"body"`
	// Parts replaces Body with indexes into the plan's Parts.
	Parts []int `json:"parts"`
	// Source is the client's address, in a plan with routes.
	Source string `json:"source"`
	// Conversation and Kind are copied to the result.
	Conversation string `json:"conversation"`
	Kind         string `json:"kind"`
}

func (p *plan) body(c call) []byte {
	if len(c.Parts) == 0 {
		return c.Body
	}
	var body []byte
	for _, index := range c.Parts {
		body = append(body, p.Parts[index]...)
	}
	return body
}

// replay returns the results of the calls that were sent, for each lane.
func (p *plan) replay(ctx context.Context, client *http.Client) [][]*result {
	results := make([][]*result, len(p.Lanes))
	var lanes sync.WaitGroup
	for i := range p.Lanes {
		start := time.Now().Add(time.Duration(i) * laneStagger)
		lanes.Go(func() { results[i] = p.replayLane(ctx, client, i, start) })
	}
	lanes.Wait()
	return results
}

func (p *plan) replayLane(ctx context.Context, client *http.Client, lane int, start time.Time) []*result {
	ctx, cancel := context.WithDeadline(ctx, start.Add((p.Length + p.Drain).duration()))
	defer cancel()
	urls := p.Lanes[lane]
	var routed map[string]*http.Client
	if len(p.Routes) > 0 {
		routed = p.Routes[lane].newClients(p.Calls, start)
	}
	random := rand.New(rand.NewPCG(uint64(p.Seed), 0))
	results := make([]*result, len(p.Calls))
	running := make([]sync.WaitGroup, len(p.Calls))
	for i, c := range p.Calls {
		url := urls[random.IntN(len(urls))]
		running[i].Go(func() {
			due := c.At
			if c.After != nil {
				running[*c.After].Wait()
				if results[*c.After] == nil {
					return
				}
				due = max(due, since(start)+c.Pause)
			}
			if due <= p.Length {
				results[i] = &result{Due: due, Conversation: c.Conversation, Kind: c.Kind}
				sendAt := start.Add(due.duration())
				time.Sleep(time.Until(sendAt))
				results[i].measure(ctx, cmp.Or(routed[c.Source], client), url, p.body(c), sendAt)
			}
		})
	}
	for i := range running {
		running[i].Wait()
	}
	return slices.DeleteFunc(results, func(r *result) bool { return r == nil })
}

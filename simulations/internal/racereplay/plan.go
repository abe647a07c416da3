package main

import (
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
}

// A call is sent at At. If After is the index of an earlier call, it also waits until Pause after that one's end.
type call struct {
	At    seconds         `json:"at"`
	After *int            `json:"after"`
	Pause seconds         `json:"pause"`
	Body  json.RawMessage `json:"body"`
}

// replay returns the results of the calls that were sent, for each lane.
func (p *plan) replay(ctx context.Context, client *http.Client) [][]*result {
	results := make([][]*result, len(p.Lanes))
	var lanes sync.WaitGroup
	for i, urls := range p.Lanes {
		start := time.Now().Add(time.Duration(i) * laneStagger)
		lanes.Go(func() { results[i] = p.replayLane(ctx, client, urls, start) })
	}
	lanes.Wait()
	return results
}

func (p *plan) replayLane(ctx context.Context, client *http.Client, urls []string, start time.Time) []*result {
	ctx, cancel := context.WithDeadline(ctx, start.Add((p.Length + p.Drain).duration()))
	defer cancel()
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
				results[i] = &result{Due: due}
				results[i].measure(ctx, client, url, c.Body, start.Add(due.duration()))
			}
		})
	}
	for i := range running {
		running[i].Wait()
	}
	return slices.DeleteFunc(results, func(r *result) bool { return r == nil })
}

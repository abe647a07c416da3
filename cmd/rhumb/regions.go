package main

import (
	"context"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
	"github.com/rhumb-lb/rhumb/regions"
)

// silent is the age from which on a region's last word says nothing of what it does now.
const silent = 5 * time.Second

// namesOf are names as they were typed.
func namesOf[T ~string](typed []string) (out []T) {
	for _, n := range typed {
		out = append(out, T(n))
	}
	return out
}

// regionSaid is what a director knows of a region by the region's last word.
type regionSaid struct {
	ID     regions.ID `json:"id"`
	Age    float64    `json:"status_age_ms"`
	Empty  *float64   `json:"empty_in_ms"` // expected, of one that is drained
	Models []struct {
		Slots    float64 `json:"slots"`
		InFlight int     `json:"in_flight"`
		Queued   int     `json:"queued"`
	} `json:"models"`
}

// load is how many requests it has, running and waiting, and its slots.
func (r *regionSaid) load() (requests int, slots float64) {
	for _, m := range r.Models {
		requests, slots = requests+m.InFlight+m.Queued, slots+m.Slots
	}
	return requests, slots
}

func allRegions(ctx context.Context, c *client.Client) (all []regionSaid, err error) {
	err = c.Get(ctx, "/api/v1/regions", &all)
	return all, err
}

// regionOf is what a region has said last. It fails if that is long ago.
func regionOf(ctx context.Context, c *client.Client, region string) (*regionSaid, error) {
	all, err := allRegions(ctx, c)
	if err != nil {
		return nil, err
	}
	for i := range all {
		r := &all[i]
		if string(r.ID) != region {
			continue
		}
		if age := time.Duration(r.Age * float64(time.Millisecond)); age > silent {
			return r, fmt.Errorf("%s has been silent for %s", region, age.Round(time.Second))
		}
		return r, nil
	}
	return nil, fmt.Errorf("no region %s", region)
}

// ends says when the last of its requests is expected to end, empty if that is not known.
func (r *regionSaid) ends(now time.Time) string {
	if r.Empty == nil || *r.Empty == 0 {
		return ""
	}
	return "; the last is expected to end at about " + now.Add(time.Duration(*r.Empty*float64(time.Millisecond))).Format(time.TimeOnly)
}

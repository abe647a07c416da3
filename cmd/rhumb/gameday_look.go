package main

import (
	"context"

	"github.com/rhumb-lb/rhumb/director/today"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// Look implements gameday.Fleet.
func (f *realFleet) Look(ctx context.Context) (gameday.Sight, error) {
	out := gameday.Sight{Loads: map[regions.ID]gameday.Load{}, Sent: map[regions.ID]float64{}}
	all, err := allRegions(ctx, f.c)
	for _, r := range all {
		requests, slots := r.load()
		out.Loads[r.ID] = gameday.Load{Load: float64(requests), Slots: slots}
	}
	var s override.Standing
	if err == nil {
		err = f.c.Get(ctx, overridesPath, &s)
	}
	for _, lost := range s.Lost {
		if lost.To.Reason == f.day { // to another of the day
			s.Holds = append(s.Holds, lost.Override)
		}
	}
	for _, o := range s.Holds {
		if o.Reason == f.day {
			out.Holds = append(out.Holds, gameday.Order{Do: simulations.Do(o.Do), Region: o.Region, Share: o.Weight})
		}
	}
	var would today.Answers
	if err == nil {
		err = f.c.Get(ctx, "/api/v1/answers", &would)
	}
	for id, part := range would.Sent() {
		out.Sent[regions.ID(id)] = part
	}
	return out, err
}

package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/rehearsal"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/shadow"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// realFleet implements rehearsal.Fleet through a director's admin API.
type realFleet struct {
	op     *issuer
	cmd    *cobra.Command
	c      *adminclient.Client
	reason string   // reason text that identifies this run's overrides
	dead   []string // the members that were dead at the start
	keys   []keylist.Key
}

func newRealFleet(op *issuer, cmd *cobra.Command, c *adminclient.Client, length time.Duration) *realFleet {
	return &realFleet{op: op, cmd: cmd, c: c, reason: peaks.GameDayReason(time.Now(), length)}
}

// survey notes the members whose requests will not be missed, and returns the fleet's name.
func (f *realFleet) survey(ctx context.Context) (zone string, err error) {
	var overview adminapi.Overview
	if err := f.c.Get(ctx, "/api/v1/overview", &overview); err != nil {
		return "", err
	}
	var members []adminapi.Member
	err = f.c.Get(ctx, "/api/v1/members", &members)
	for _, m := range members {
		if m.State == "dead" {
			f.dead = append(f.dead, m.Name)
		}
	}
	return overview.Zone, err
}

// Regions implements rehearsal.Fleet.
func (f *realFleet) Regions(ctx context.Context) ([]adminapi.Region, error) { return f.c.Regions(ctx) }

// Requests implements rehearsal.Fleet.
func (f *realFleet) Requests(ctx context.Context, region string, limit int) ([]usage.Request, error) {
	var list usage.Requests
	err := f.c.Get(ctx, "/api/v1/requests?"+url.Values{"region": {region}, "limit": {strconv.Itoa(limit)}}.Encode(), &list)
	for _, warning := range list.Warnings {
		wasDead := slices.ContainsFunc(f.dead, func(name string) bool { return strings.HasPrefix(warning, "agent "+name+" ") })
		if !wasDead && strings.Contains(warning, " is not included") {
			return nil, errors.New(warning)
		}
	}
	return list.Requests, err
}

// Adapters implements rehearsal.Fleet.
func (f *realFleet) Adapters(ctx context.Context) (map[string]string, error) {
	var all []names.Summary
	err := f.c.Get(ctx, names.Path, &all)
	bases := map[string]string{}
	for _, s := range all {
		if s.Base != "" {
			bases[string(s.Name)] = string(s.Base)
		}
	}
	return bases, err
}

// Peaks implements rehearsal.Fleet.
func (f *realFleet) Peaks(ctx context.Context) ([]peaks.Model, error) {
	var report peaks.Report
	err := f.c.Get(ctx, "/api/v1/peaks?since="+time.Now().Add(-peaks.Lookback).UTC().Format(time.RFC3339), &report)
	return report.Models, err
}

// Forecast implements rehearsal.Fleet.
func (f *realFleet) Forecast(ctx context.Context, orders []gameday.Order) (out rehearsal.Forecast, err error) {
	query := url.Values{}
	for _, o := range orders {
		if o.Do == simulations.Weight {
			query.Add("weight", fmt.Sprintf("%s=%d", o.Region, o.Share))
		} else {
			query.Add("drain", string(o.Region))
		}
	}
	if err := f.c.Get(ctx, "/api/v1/preflight?"+query.Encode(), &out.Preflight); err != nil || len(f.keys) == 0 {
		return out, err
	}
	all, err := f.Regions(ctx)
	out.BoundKeys = rehearsal.BoundKeys(f.keys, all, orders, time.Now())
	return out, err
}

// readKeys reads the keys for [realFleet.Forecast]. That asks every agent, and so is too slow while overrides need renewal.
func (f *realFleet) readKeys(ctx context.Context) error {
	var list keylist.List
	if err := f.c.Get(ctx, "/api/v1/keys", &list); err != nil {
		return err
	}
	if len(list.Keys) < list.Total {
		list.Warnings = append(list.Warnings, fmt.Sprintf("only %d of %d keys are listed", len(list.Keys), list.Total))
	}
	for _, warning := range list.Warnings {
		f.cmd.PrintErrln("warning: keys that are bound to a region may be missed:", terminalCell(warning))
	}
	f.keys = list.Keys
	return nil
}

// CheckOwner implements rehearsal.Fleet.
func (f *realFleet) CheckOwner(ctx context.Context, o gameday.Order) error {
	old, err := f.findOverride(ctx, o)
	if old != nil && old.Reason != f.reason {
		return fmt.Errorf("an override already exists: %s, %s", old, old.By())
	}
	return err
}

// Order implements rehearsal.Fleet.
func (f *realFleet) Order(ctx context.Context, o gameday.Order, expiry time.Duration) error {
	if err := f.CheckOwner(ctx, o); err != nil {
		return err
	}
	f.op.reason = f.reason
	f.op.expiry = expiry
	f.op.force = true
	return f.submit(ctx, override.Override{Do: override.Do(o.Do), Region: o.Region, Weight: o.Share})
}

// Lift implements gameday.Fleet. It removes only overrides created by this run.
func (f *realFleet) Lift(ctx context.Context, o gameday.Order) error {
	old, err := f.findOverride(ctx, o)
	if err != nil || old == nil || old.Reason != f.reason {
		return err
	}
	return f.submit(ctx, override.Override{Do: override.Do(o.Do), Region: o.Region, Lifts: true})
}

func (f *realFleet) submit(ctx context.Context, o override.Override) error {
	defer f.cmd.SetContext(f.cmd.Context())
	f.cmd.SetContext(ctx) // the command's context may already be canceled
	_, err := f.op.submit(f.cmd, f.c, o)
	return err
}

// findOverride returns any operator's override with o's kind and region, or nil. It includes
// superseded overrides, such as a weight on a drained region.
func (f *realFleet) findOverride(ctx context.Context, o gameday.Order) (*override.Override, error) {
	var s override.Standing
	err := f.c.Get(ctx, overridesPath, &s)
	all := s.Holds
	for _, lost := range s.Lost {
		all = append(all, lost.Override)
	}
	for i := range all {
		if all[i].Do == override.Do(o.Do) && all[i].Region == o.Region {
			return &all[i], err
		}
	}
	return nil, err
}

// Look implements gameday.Fleet.
func (f *realFleet) Look(ctx context.Context) (gameday.Sight, error) {
	out := gameday.Sight{Loads: map[core.RegionID]gameday.Load{}, Sent: map[core.RegionID]float64{}}
	all, err := f.c.Regions(ctx)
	for _, r := range all {
		requests, slots := regionLoad(&r)
		out.Loads[core.RegionID(r.ID)] = gameday.Load{Load: float64(requests), Slots: slots}
	}
	var s override.Standing
	if err == nil {
		err = f.c.Get(ctx, overridesPath, &s)
	}
	for _, lost := range s.Lost {
		if lost.To.Reason == f.reason { // superseded by another override of this run
			s.Holds = append(s.Holds, lost.Override)
		}
	}
	for _, o := range s.Holds {
		if o.Reason == f.reason {
			out.Holds = append(out.Holds, gameday.Order{Do: simulations.Do(o.Do), Region: o.Region, Share: o.Weight})
		}
	}
	var predicted shadow.Answers
	if err == nil {
		err = f.c.Get(ctx, "/api/v1/answers", &predicted)
	}
	for id, part := range predicted.Sent() {
		out.Sent[core.RegionID(id)] = part
	}
	return out, err
}

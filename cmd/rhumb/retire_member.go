package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func newRetireRegion() *cobra.Command {
	var r retirement
	cmd := r.command("region", "Drain a region, revoke its certificates and forget it",
		`Drain a region, wait until it is idle, revoke its certificates, end its overrides
and invitations, and remove it from the directory of rhumb init. Lists the secrets
that it still holds. Refuses if a model or host would have no other region, or
the others would be overloaded. Needs the fleet's key, and is safe to rerun.`, r.retireRegion)
	cmd.Example = "  rhumb retire region eu-west"
	r.addRevocationFlags(cmd)
	cmd.Flags().DurationVar(&r.wait, "wait", 10*time.Minute, "maximum `time` to wait until the region is idle")
	return cmd
}

func (r *retirement) retireRegion(name string) error {
	id := core.RegionID(name)
	if err := id.Validate(); err != nil {
		return badInput{err}
	}
	change := scaffold.RetireRegion(name)
	described, err := r.checkDescription(change)
	if err != nil {
		return err
	}
	revocation, err := r.prepareRevocation(fleet.RoleRegion, name, described)
	if err != nil {
		return badInput{err}
	}
	all, err := r.client.Regions(r.cmd.Context())
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all, func(x adminapi.Region) bool { return x.ID == name }); i >= 0 {
		if err := r.empty(&all[i], all); err != nil {
			return err
		}
	}
	if described {
		r.noteDirectorsIn(name)
		if _, err := r.updateDescription(change); err != nil {
			return err
		}
	}
	r.collectUsage(name)
	if err := r.revoke(revocation); err != nil {
		return err
	}
	if err := r.endOverrides(id); err != nil {
		return err
	}
	r.out.next("stop its agents and pods, and remove them from Prometheus's targets")
	return r.archive(name)
}

// collectUsage has the director read a region's totals for the last time, and advises on its usage files.
func (r *retirement) collectUsage(region string) {
	var report usage.Report
	// A director that does not save totals cannot group by month either.
	err := r.client.Get(r.cmd.Context(), "/api/v1/usage?by=month", &report)
	concernsRegion := func(warning string) bool {
		return strings.Contains(warning, "agent "+region+"/") || strings.Contains(warning, "region "+region+" ")
	}
	if err != nil || slices.ContainsFunc(report.Warnings, concernsRegion) {
		r.out.next("copy its agents' usage files and totals before you erase its disks: the directors may lack some of its usage")
		return
	}
	r.out.done("collected its usage totals, which stay in rhumb usage")
	r.out.next("copy its agents' usage files before you erase its disks, if you need the records of single requests")
}

// noteDirectorsIn tells the operator about a director that runs with a retired region.
func (r *retirement) noteDirectorsIn(region string) {
	for _, d := range r.spec.Directors {
		if d.Region == region {
			r.out.next("keep the director %s running there, or run rhumb retire director %[1]s", d.Name)
		}
	}
}

// empty drains a region and waits until it is idle.
func (r *retirement) empty(region *adminapi.Region, all []adminapi.Region) error {
	if sole := soleModels(region, all); len(sole) > 0 && !r.force {
		return fmt.Errorf("no other region in service has pods for %s; add pods, retire the model first, or use --force", strings.Join(sole, ", "))
	}
	if _, err := r.submit(r.cmd, r.client, override.Override{Do: override.Drain, Region: core.RegionID(region.ID)}); err != nil {
		return err
	}
	r.out.done("drained it")
	if region.Heard == "not" {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.cmd.Context(), r.wait)
	defer cancel()
	err := awaitEmpty(ctx, r.cmd, r.client, region.ID, false)
	if err == nil || r.force && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil
	}
	return fmt.Errorf("%w; run the command again, with --force to go on after --wait", err)
}

// soleModels returns the models of a region that no other region in service has pods for. It leaves out those that the
// region cannot serve either, if another region lists them.
func soleModels(region *adminapi.Region, all []adminapi.Region) (names []string) {
	for _, m := range region.Models {
		serves := m.Pods > 0 && region.Heard != "not"
		replaces := func(other adminapi.Region) bool {
			i := slices.IndexFunc(other.Models, func(x adminapi.Model) bool { return x.Name == m.Name })
			return other.ID != region.ID && i >= 0 && (!serves || other.State == "ready" && other.Models[i].Pods > 0 && other.Models[i].Failing < 1)
		}
		if !slices.ContainsFunc(all, replaces) {
			names = append(names, m.Name)
		}
	}
	return names
}

// endOverrides removes the drain, weight and pins of a region, which would otherwise apply to a new one of its name.
func (r *retirement) endOverrides(id core.RegionID) error {
	for { // ending the drain uncovers the overrides that it had priority over
		var active override.Standing
		if err := r.client.Get(r.cmd.Context(), overridesPath, &active); err != nil {
			return err
		}
		i := slices.IndexFunc(active.Holds, func(o override.Override) bool { return o.Region == id })
		if i < 0 {
			return nil
		}
		o := &active.Holds[i]
		result, err := r.submit(r.cmd, r.client, override.Override{Do: o.Do, Region: id, Clients: o.Clients, Model: o.Model, Lifts: true})
		if err != nil {
			return err
		}
		if result.Lost != nil {
			return fmt.Errorf("another operator has just set %s; run the command again", &result.Lost.To)
		}
		if o.Do != override.Drain {
			r.out.done("ended the override %s", o)
		}
	}
}

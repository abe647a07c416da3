package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/scaffold"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

func newRetireRegion() *cobra.Command {
	var r retirement
	cmd := r.command("region", "Drain a region, revoke its certificates and forget it",
		`Drain a region, wait until it is idle, revoke its certificates, end its overrides
and remove it from the directory of rhumb init. Refuses if a model or host would
have no other region, or the others would be overloaded. Needs the fleet's key,
and is safe to rerun.`, r.retireRegion)
	cmd.Example = "  rhumb retire region eu-west"
	r.addRevocationFlags(cmd)
	cmd.Flags().DurationVar(&r.wait, "wait", 10*time.Minute, "maximum `time` to wait until the region is idle")
	return cmd
}

func (r *retirement) retireRegion(name string) error {
	id := regions.ID(name)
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
	if err := r.revoke(revocation); err != nil {
		return err
	}
	if err := r.endOverrides(id); err != nil {
		return err
	}
	r.out.next("stop its agents and pods, and remove them from Prometheus's targets")
	if described {
		if err := r.noteDirectorsIn(name); err != nil {
			return err
		}
		if _, err := r.updateDescription(change); err != nil {
			return err
		}
	}
	return r.archive(name)
}

// noteDirectorsIn tells the operator about a director that runs with a retired region.
func (r *retirement) noteDirectorsIn(region string) error {
	spec, err := scaffold.Load(r.dir)
	for _, d := range spec.Directors {
		if d.Region == region {
			r.out.next("keep the director %s running there, or run rhumb retire director %[1]s", d.Name)
		}
	}
	return err
}

// empty drains a region and waits until it is idle.
func (r *retirement) empty(region *adminapi.Region, all []adminapi.Region) error {
	if sole := soleModels(region, all); len(sole) > 0 && !r.force {
		return fmt.Errorf("no other region in service has pods for %s; add pods, retire the model first, or use --force", strings.Join(sole, ", "))
	}
	if _, err := r.submit(r.cmd, r.client, override.Override{Do: override.Drain, Region: regions.ID(region.ID)}); err != nil {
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
func (r *retirement) endOverrides(id regions.ID) error {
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

func newRetireDirector() *cobra.Command {
	var r retirement
	var apply string
	cmd := r.command("director", "Remove a director from the zone and revoke its certificates",
		`Remove a director from the directory of rhumb init, and revoke its certificates
once the zone does not list it as a name server. Until then it refuses, because
a revoked director answers from an outdated view. Change the parent zone's
records, restart the other directors with their new configuration and run the
command again, or give --apply and --wait. Connect to another director. Needs
the fleet's key.`,
		func(name string) error { return r.retireDirector(name, apply) })
	cmd.Example = "  rhumb retire director ns3 --apply ./deliver --wait 5m"
	r.addRevocationFlags(cmd)
	cmd.Flags().StringVar(&apply, "apply", "", "shell `command` that updates the parent zone, and updates and restarts the other directors")
	cmd.Flags().DurationVar(&r.wait, "wait", 0, "maximum `time` to wait until the zone does not list the director")
	return cmd
}

func (r *retirement) retireDirector(name, apply string) error {
	switch {
	case r.seen.Director == name:
		return badInput{fmt.Errorf("this is the admin API of %s itself; choose a director that stays with --admin", name)}
	case len(r.seen.NameServers) == 0 && !r.force:
		return errOldDirector
	}
	change := scaffold.RetireDirector(name)
	described, err := r.checkDescription(change)
	if err != nil {
		return err
	}
	revocation, err := r.prepareRevocation(fleet.RoleDirector, name, described)
	if err != nil {
		return badInput{err}
	}
	deliver := "remove it from zone.ns on the other directors, and from gossip.seeds and gossip.links everywhere"
	if described {
		if deliver, err = r.updateDescription(change); err != nil {
			return err
		}
	}
	deliver += ", restart the other directors" // a reload is rejected, because their gossip.seeds change
	if err := runApply(r.cmd, apply); err != nil {
		return err
	}
	var listers []string
	err = awaitMembers(r.cmd, r.wait, "removed "+name+" from the zone", func() (_ []string, err error) {
		listers, err = r.listing(name)
		return listers, err
	})
	switch {
	case err == nil:
	case len(listers) == 0 || r.cmd.Context().Err() != nil:
		return err
	case !r.force:
		return fmt.Errorf("the zone still lists %s as a name server; remove its NS record from the parent zone, %s, and run the command again", name, deliver)
	default:
		r.out.next("%s", deliver)
	}
	if err := r.revoke(revocation); err != nil {
		return err
	}
	r.out.next("confirm with rhumb check delegation %s that the parent zone does not list it", r.seen.Zone)
	r.out.next("stop it, and remove it from Prometheus's targets")
	return r.archive(name)
}

// listing returns the name of the connected director if its zone has the named one as a name server.
func (r *retirement) listing(name string) ([]string, error) {
	var members []adminapi.Member
	if err := errors.Join(r.refresh(), r.client.Get(r.cmd.Context(), membersPath, &members)); err != nil {
		return nil, err
	}
	if isNameServer(name, members, r.seen.NameServers) {
		return []string{r.seen.Director}, nil
	}
	return nil, nil
}

// isNameServer reports whether a name server has a director's name, or a gossip address that no other live director has.
func isNameServer(name string, members []adminapi.Member, servers []adminapi.NameServer) bool {
	var own, others []string
	for _, m := range members {
		switch at, err := netip.ParseAddrPort(m.Addr); {
		case err != nil || m.Role != string(gossip.RoleDirector):
		case m.Name == name:
			own = append(own, at.Addr().String())
		case m.State == string(gossip.MemberAlive):
			others = append(others, at.Addr().String())
		}
	}
	return slices.ContainsFunc(servers, func(s adminapi.NameServer) bool {
		label, _, _ := strings.Cut(s.Name, ".")
		return strings.EqualFold(label, name) ||
			slices.ContainsFunc(s.Addresses, func(a string) bool { return slices.Contains(own, a) && !slices.Contains(others, a) })
	})
}

package node

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/canary"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions"
)

// Reload applies new options without interrupting service. It can change the zone's records, serial,
// name servers and hosts; Cookies, Rate, Proxies, UpdateKeys, TTL, Hold, Geo, TrustedProxies, ProxyProtocol, Origins and
// Why; redirect URLs; certificates, gossip keys and the admin token. Static records change before it
// returns, and routed answers change with the replan that follows at once.
//
// If an option is invalid or needs a restart, nothing changes. If another director must try the new options first,
// the error is a [rollout.Later].
//
// ProbeTLS, Dial, Now, Logger, Registry, OnPlan, Demo and the fields that [gossip.Options.Fixed] skips are ignored.
// Reload must not be called concurrently.
func (n *Node) Reload(o Options) error {
	n.zoneMu.Lock()
	defer n.zoneMu.Unlock()
	if err := errors.Join(o.complete(), n.checkReloadable(&o)); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	digest := o.digest()
	if err := n.stage.Turn(digest, n.directors(), o.Rollout, n.opts.Now()); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	if err := checkMoves(n.predictMoves(&o), o.Moves); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	before := n.current
	if err := n.applyOptions(&o); err != nil {
		return err
	}
	if n.stage.Taken(digest, n.opts.Now()) {
		n.before = &before
	}
	n.dashboard.reloaded(n.log, n.opts.Now(), nil)
	return nil
}

// copyRouting copies from other the options that all directors share, which one director tries first and may roll back.
// It excludes trusted proxies, which are site-specific, and zone keys, which roll over on a schedule.
func (o *Options) copyRouting(other *Options) {
	keys := o.Zone.Keys
	o.Zone, o.Hosts, o.Geo, o.Correct, o.TTL, o.Hold = other.Zone, other.Hosts, other.Geo, other.Correct, other.TTL, other.Hold
	o.RouteAddrs, o.Location, o.Scheme, o.Port = other.RouteAddrs, other.Location, other.Scheme, other.Port
	o.Zone.Keys = keys
}

// digest hashes the options that affect answers.
func (o *Options) digest() uint64 {
	var x Options
	x.copyRouting(o)
	// Marshaling plain values cannot fail.
	text, _ := json.Marshal([]any{x.Zone, x.Hosts, x.Geo.Digest(), x.Correct, x.TTL, x.Hold, x.RouteAddrs, x.Location, x.Scheme, x.Port})
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}

// Review rolls back the last reload if that reload now reroutes more clients than [Options.Moves]
// allows, and returns the reason as an error. Some effects appear only as load changes, so the check
// applies for the duration of [Options.Rollout]. It must not run concurrently with [Node.Reload].
func (n *Node) Review() error {
	n.zoneMu.Lock()
	defer n.zoneMu.Unlock()
	if n.before == nil {
		return nil
	}
	now := n.opts.Now()
	if n.stage.Say(now).Age > n.current.Rollout {
		n.before = nil
		return nil
	}
	back := n.current
	back.copyRouting(n.before)
	// Compare the current routing with that of the previous options. A name that exists only in the new options would
	// count as removed, which is no reason to roll back.
	why := checkMoves(slices.DeleteFunc(n.predictMoves(&back), canary.Move.Gone), n.current.Moves)
	if why == nil {
		return nil
	}
	n.before = nil
	if err := n.applyOptions(&back); err != nil {
		return err
	}
	n.stage.TakenBack(back.digest(), now)
	n.dashboard.events.Config(now, adminapi.Warning, "Configuration rolled back", why.Error())
	diagnostics.Set(n.log, diagnostics.Config, diagnostics.Problem{
		Kind:   diagnostics.Config,
		Title:  "Configuration rolled back",
		Remedy: "The previous configuration is in effect. Correct the file, or raise director.moves.",
	}, why)
	return fmt.Errorf("director: rolled back to the previous configuration (serial %d); difference from the new one: %w", back.Zone.Serial, why)
}

func (n *Node) applyOptions(o *Options) error {
	handler, err := n.redirector(o)
	if err != nil {
		return fmt.Errorf("director: %w", err)
	}
	if err := n.gossip.Reload(&o.Gossip); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	// This is the last step that can fail, and it is atomic.
	if err := n.serveZone(o); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	n.http.handler.Store(handler)
	n.http.tls.Set(o.RedirectTLS)
	n.http.guard.SetLimits(o.redirectLimits(fileLimit()))
	n.admin.Set(o.Admin)
	return nil
}

// checkReloadable returns an error if o changes options that need a restart.
func (n *Node) checkReloadable(o *Options) error {
	names := n.opts.Gossip.Fixed(&o.Gossip)
	for name, differs := range map[string]bool{
		"the zone's name":        canonical(o.Zone.Name) != canonical(n.opts.Zone.Name),
		"DNS listeners":          !slices.Equal(o.DNS, n.opts.DNS) || !slices.Equal(o.DNSOverTLS, n.opts.DNSOverTLS) || o.DNSOverHTTPS != n.opts.DNSOverHTTPS,
		"redirect listeners":     !slices.Equal(o.Redirect, n.opts.Redirect),
		"the admin listener":     o.Admin.Listen != n.opts.Admin.Listen,
		"the preferred protocol": o.PreferHTTP2 != n.opts.PreferHTTP2,
		"the dnstap collector":   o.Tap != n.opts.Tap,
		"the shadow settings":    !reflect.DeepEqual(o.Shadow, n.opts.Shadow),
		"the resolvers":          !slices.Equal(o.Resolvers, n.opts.Resolvers),
		"the state file":         o.StateFile != n.opts.StateFile || o.TotalsDir != n.opts.TotalsDir,
		"the journal":            o.Journal != n.opts.Journal || o.JournalSize != n.opts.JournalSize,
	} {
		if differs {
			names = append(names, name)
		}
	}
	err := errors.Join(n.http.tls.Allows(o.RedirectTLS), n.admin.Check(o.Admin))
	if len(names) > 0 {
		slices.Sort(names)
		err = errors.Join(err, fmt.Errorf("only a restart can change %s", strings.Join(names, ", ")))
	}
	return err
}

// predictMoves returns the clients that o would reroute under current load, most affected name first.
func (n *Node) predictMoves(o *Options) []canary.Move {
	return n.loop.state.Load().predictMoves(o, n.measured())
}

func (w *routingState) predictMoves(o *Options, known mind.Measured) []canary.Move {
	if !w.synced || len(w.table.Regions) == 0 || o.Moves >= 1 {
		return nil
	}
	set, in := o.settings(), w.inputs
	mine := set.controllerSettings()
	in.Cells, in.Hosts, in.TTL, in.Hold = mine.Cells, mine.Hosts, mine.TTL, mine.Hold
	snapshot, view := project(in.Snapshot, w.view.Index(), o.Hosts, w.table.Orders.Holds, in.Control.Known)
	in.Snapshot = snapshot
	away := latency.Estimates(in.Cells, latency.Places(in.Snapshot), known.Trips)
	away.Reached(known.Reaches)
	in.Latency = away
	table, _ := director.Plan(in, w.table.Made)
	named := newLabels(o.Hosts, w.labels.learnt)
	named.update(in.Snapshot, table, view)
	var places []canary.Place
	samples := w.geo.Samples(func(regions.CellID) int { return 1 }, 0)
	for _, c := range w.geo.Cells() {
		if sample, ok := samples[c.ID]; ok {
			places = append(places, canary.Place{Cell: c.ID, People: c.Weight, Addr: sample[0].Addr()})
		}
	}
	now := &canary.View{Table: w.table, Locate: w.geo.Locate, Names: map[string]canary.Name{}}
	for label, x := range w.names {
		if x.service != nil && !x.why {
			now.Names[label] = canary.Name{Host: x.host, Model: x.model}
		}
	}
	then := &canary.View{Table: table, Locate: o.Geo.Locate, Names: map[string]canary.Name{}}
	for label, x := range named.names(table, false) {
		then.Names[label] = canary.Name{Host: x.host, Model: x.model}
	}
	// Those lists omit the learned labels of followers. There can be thousands, so only the removed ones are compared.
	for label := range w.labels.byLabel {
		m, kept := named.byLabel[label]
		if kept {
			x := named.targetFor(label, m)
			then.Names[label] = canary.Name{Host: x.host, Model: x.model}
		} else if x, _ := w.lookup(label); x.service != nil {
			now.Names[label] = canary.Name{Host: x.host, Model: x.model}
		}
	}
	return canary.Compare(now, then, places)
}

// checkMoves returns an error if the largest move affects more than the given fraction of clients.
func checkMoves(moves []canary.Move, most float64) error {
	if len(moves) == 0 || moves[0].Part <= most {
		return nil
	}
	remedy := fmt.Sprintf("if this is intended, set director.moves to %.2f or more in the same configuration", math.Ceil(moves[0].Part*100)/100)
	if moves[0].Gone() {
		remedy = "to keep it, list it in zone.names, or " + remedy
	}
	return fmt.Errorf("%v; %s", moves[0], remedy)
}

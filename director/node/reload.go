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
	"github.com/rhumb-lb/rhumb/director/canary"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/regions"
)

// Reload changes over to new options while queries and requests go on: the zone's
// records, serial, name servers and hosts, Cookies, Rate, Proxies, UpdateKeys, the TTL, Hold, geography, trusted proxies, Why,
// the redirector's locations and certificate, the fleet's certificates and gossip keys, the admin API's certificate, and its
// token there and at the redirector. DNS has the new records when it returns; routed
// answers follow with the next plan, at once. If anything in them is wrong, or other
// data differs, nothing changes and the error says what.
//
// What is code or keeps state is not compared, and stays as it was: ProbeTLS, Dial,
// Now, Logger, Registry, OnPlan, and what [gossip.Options.Fixed] leaves out. Reload
// is not to be called twice at the same time. While other directors are to answer by the settings
// first, the error is a [rollout.Later].
func (n *Node) Reload(o Options) error {
	if err := errors.Join(o.complete(), n.fixed(&o)); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	digest := o.digest()
	if err := n.stage.Turn(digest, n.directors(), o.Rollout, n.opts.Now()); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	if err := tooMany(n.moves(&o), o.Moves); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	before := n.current
	if err := n.take(&o); err != nil {
		return err
	}
	if n.stage.Taken(digest, n.opts.Now()) {
		n.before = &before
	}
	return nil
}

// answerAs takes over from other options what clients are answered by and all directors have alike:
// what goes to one of them first, and what [Node.Review] goes back from. Which proxies are believed is a
// matter of each site, and the zone's keys replace each other by the clock.
func (o *Options) answerAs(other *Options) {
	keys := o.Zone.Keys
	o.Zone, o.Hosts, o.Geo, o.Correct, o.TTL, o.Hold = other.Zone, other.Hosts, other.Geo, other.Correct, other.TTL, other.Hold
	o.RouteAddrs, o.Location, o.Scheme, o.Port = other.RouteAddrs, other.Location, other.Scheme, other.Port
	o.Zone.Keys = keys
}

// digest tells options apart by which clients are answered otherwise.
func (o *Options) digest() uint64 {
	var x Options
	x.answerAs(o)
	// They are plain values, which can always be written.
	text, _ := json.Marshal([]any{x.Zone, x.Hosts, x.Geo.Digest(), x.Correct, x.TTL, x.Hold, x.RouteAddrs, x.Location, x.Scheme, x.Port})
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}

// Review goes back to what clients were answered by before the last reload, and says why, if by now too
// many people are answered otherwise than they would be by that ([Options.Moves]): what a change does may show
// only as load comes and goes. It looks for the time of [Options.Rollout], and is not to be called
// beside [Node.Reload].
func (n *Node) Review() error {
	if n.before == nil {
		return nil
	}
	now := n.opts.Now()
	if n.stage.Say(now).Age > n.current.Rollout {
		n.before = nil
		return nil
	}
	back := n.current
	back.answerAs(n.before)
	// That the zone before lacks a name is no reason to go back to it.
	why := tooMany(slices.DeleteFunc(n.moves(&back), canary.Move.Gone), n.current.Moves)
	if why == nil {
		return nil
	}
	n.before = nil
	if err := n.take(&back); err != nil {
		return err
	}
	n.stage.TakenBack(back.digest(), now)
	return fmt.Errorf("director: rolled back to the previous configuration (serial %d); difference from the new one: %w", back.Zone.Serial, why)
}

// take changes over to options.
func (n *Node) take(o *Options) error {
	handler, err := n.redirector(o)
	if err != nil {
		return fmt.Errorf("director: %w", err)
	}
	if err := n.gossip.Reload(&o.Gossip); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	// The last that can fail, and it changes nothing then.
	if err := n.dns.Reload(n.names(o)); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	n.http.handler.Store(handler)
	n.http.tls.Set(o.RedirectTLS)
	n.admin.Set(o.Admin)
	n.worlds.wanted.Store(o.settings())
	n.current = *o
	n.nudge()
	return nil
}

// fixed is the error of options that can't change while the director runs.
func (n *Node) fixed(o *Options) error {
	names := n.opts.Gossip.Fixed(&o.Gossip)
	for name, differs := range map[string]bool{
		"the zone's name":      canonical(o.Zone.Name) != canonical(n.opts.Zone.Name),
		"DNS listeners":        !slices.Equal(o.DNS, n.opts.DNS) || !slices.Equal(o.DNSOverTLS, n.opts.DNSOverTLS) || o.DNSOverHTTPS != n.opts.DNSOverHTTPS,
		"redirect listeners":   !slices.Equal(o.Redirect, n.opts.Redirect),
		"the admin listener":   o.Admin.Listen != n.opts.Admin.Listen,
		"the dnstap collector": o.Tap != n.opts.Tap,
		"the shadow settings":  !reflect.DeepEqual(o.Shadow, n.opts.Shadow),
		"the state file":       o.StateFile != n.opts.StateFile,
		"the journal":          o.Journal != n.opts.Journal || o.JournalSize != n.opts.JournalSize,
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

// moves are who would be answered otherwise by options than they are now, by what is known at the
// moment, those of the worst name first.
func (n *Node) moves(o *Options) []canary.Move {
	w := n.worlds.world.Load()
	if !w.synced || len(w.table.Regions) == 0 || o.Moves >= 1 {
		return nil
	}
	set, known, in := o.settings(), n.measured(), w.inputs
	mine := set.mind()
	in.Cells, in.Hosts, in.TTL, in.Hold = mine.Cells, mine.Hosts, mine.TTL, mine.Hold
	away := latency.Estimates(in.Cells, latency.Places(in.Snapshot), known.Trips)
	away.Reached(known.Reaches)
	in.Latency = away
	table, _ := director.Plan(in, w.table.Made)
	named := newLabels(o.Hosts, w.learnt)
	named.learn(in.Snapshot)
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
	return canary.Compare(now, then, places)
}

// tooMany is the error of more moves than are allowed.
func tooMany(moves []canary.Move, most float64) error {
	if len(moves) == 0 || moves[0].Part <= most {
		return nil
	}
	return fmt.Errorf("%v; if this is intended, set director.moves to %.2f or more in the same configuration", moves[0], math.Ceil(moves[0].Part*100)/100)
}

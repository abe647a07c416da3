package node

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/acme"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/census"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admin"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/regions/spelling"
)

func ms(m regions.Micros) float64        { return float64(m) / 1000 }
func slots(m regions.MilliSlots) float64 { return float64(m) / 1000 }
func degrees(d int32) float64            { return float64(d) / 1e6 }

func (n *Node) adminMux() *admin.Mux {
	m := admin.NewMux(n.opts.Registry, n.Ready, n.log)
	operator.Mount(m, n.gossip)
	m.Handle("GET /api/v1/regions", func(*http.Request) (any, error) { return n.adminRegions(), nil })
	m.Handle("GET /api/v1/models", func(*http.Request) (any, error) { return n.adminPlan().Services, nil })
	m.Handle("GET /api/v1/plan", func(*http.Request) (any, error) { return n.adminPlan(), nil })
	m.Handle("GET /api/v1/explain", n.adminExplain)
	m.Handle("GET /api/v1/decisions/{id}", n.adminReplay)
	m.Handle("GET /api/v1/answers", n.adminAnswers)
	m.Handle("GET /api/v1/shadow", n.adminShadow)
	m.Handle("GET /api/v1/preflight", n.adminTry)
	m.Handle("GET /api/v1/overrides", n.adminOverrides)
	m.Handle("POST /api/v1/overrides", n.adminOverride)
	m.Handle("GET /api/v1/challenges", func(*http.Request) (any, error) { return n.adminChallenges(), nil })
	m.Handle("POST /api/v1/challenges", n.adminChallenge)
	m.Handle("GET /api/v1/clients", func(*http.Request) (any, error) { return n.adminClients(), nil })
	m.Handle("GET /api/v1/members", func(*http.Request) (any, error) {
		out := []adminapi.Member{}
		for _, x := range n.gossip.Members() {
			out = append(out, adminapi.Member{
				Name: x.Name, Role: string(x.Role), Region: string(x.Region), Addr: x.Addr.String(),
				State: string(x.State), Since: x.Since, Linked: x.Linked,
			})
		}
		return out, nil
	})
	return m
}

// Ready is nil once the director has heard of the fleet, or knows it from its state
// file, and so answers.
func (n *Node) Ready() error {
	if !n.worlds.world.Load().synced {
		return errors.New("no region heard of yet")
	}
	return nil
}

func (n *Node) adminRegions() []adminapi.Region {
	now, w := n.opts.Now(), n.worlds.world.Load()
	out := []adminapi.Region{}
	for _, r := range n.Regions() {
		a := adminapi.Region{
			ID: string(r.ID), Lat: degrees(r.Location.Lat), Lon: degrees(r.Location.Lon),
			StatusAge: ms(regions.MicrosOf(max(0, now.Sub(r.Heard)))), Heard: n.way(&r, now), Models: []adminapi.Model{},
		}
		if p := w.table.Place(r.ID); p != nil {
			a.Doubt = doubt(w.latency, r.ID)
			a.State, a.Reason, a.Confidence = p.Verdict.State.String(), p.Verdict.Reason, float64(p.Verdict.Confidence)/1000
		}
		for _, e := range r.Endpoints {
			a.Endpoints = append(a.Endpoints, e.URL())
		}
		for _, m := range r.Models {
			a.Models = append(a.Models, adminapi.Model{
				Name: string(m.Name), Pods: m.Pods.Taking(), Slots: slots(m.Slots), InFlight: m.InFlight, Queued: m.Queued, Wait: ms(m.Wait),
			})
		}
		if coming, drains := w.coming(r.ID, now); drains {
			if left, known := preflight.Empties(r.Models, coming); known {
				in := ms(regions.MicrosOf(left))
				a.Empty = &in
			}
		}
		out = append(out, a)
	}
	return out
}

// coming is for how long clients can still come to a region by answers of before an operator's drain, or
// while that begins; false if there is none.
func (w *world) coming(id regions.ID, now time.Time) (time.Duration, bool) {
	o := w.table.Orders.Drained(id)
	if o == nil {
		o = w.table.Orders.Weighed(id)
	}
	if o == nil || o.Do != override.Drain {
		return 0, false
	}
	return max(0, o.At.Time().Add(o.Over+w.table.TTL).Sub(now)), true
}

// adminClients is where clients are, as agents count them, how far from the regions, and which of
// their networks the map has in the wrong place.
func (n *Node) adminClients() any {
	type reach struct {
		Cell   string  `json:"cell"`
		Region string  `json:"region"`
		RTT    float64 `json:"rtt_ms"`
		Blocks int     `json:"blocks"`
	}
	type misplaced struct {
		Network netip.Prefix `json:"network"`
		Cell    string       `json:"cell"`
		Region  string       `json:"region"` // the nearest
		RTT     float64      `json:"rtt_ms"`
		Moved   bool         `json:"moved"` // it is answered as one that is beside the region
	}
	known, reaches, odd := n.census.Result(), []reach{}, []misplaced{}
	for _, x := range known.Misplaced {
		now := n.geography().Cell(x.Network.Addr())
		odd = append(odd, misplaced{x.Network, string(x.Cell), string(x.Region), ms(x.RTT), now == regions.CellBeside(x.Cell, x.Region)})
	}
	for _, r := range known.Reaches {
		if r.RTT == 0 {
			continue
		}
		reaches = append(reaches, reach{string(r.Cell), string(r.Region), ms(r.RTT), r.Blocks})
	}
	return map[string]any{"arrivals": known.Arrivals, "reaches": reaches, "misplaced": odd, "nearer": nearer(known, n.geography()), "unread": append([]string{}, known.Unread...)}
}

// nearer counts the networks that a map has nearer to another region than their country, by cell.
func nearer(known *census.Result, by census.Map) any {
	type counts struct {
		Measured int `json:"measured"`
		OnTrial  int `json:"on_trial"`
	}
	out := map[regions.CellID]counts{}
	for _, x := range known.Nearer {
		cell := by.Cell(x.Network.Addr())
		c := out[cell]
		switch {
		case cell.Nearer() != x.To():
			continue
		case x.Trial != "":
			c.OnTrial++
		default:
			c.Measured++
		}
		out[cell] = c
	}
	return out
}

// way is how a region is heard of.
func (n *Node) way(r *regions.Region, now time.Time) string {
	switch {
	case now.Sub(r.Heard) >= director.StaleAfter:
		return "not"
	case now.Sub(r.Said) >= director.StaleAfter:
		return "probe"
	case slices.ContainsFunc(n.gossip.Members(), func(m gossip.Member) bool { return m.Linked && m.Region == r.ID && m.State == gossip.MemberAlive }):
		return "link"
	default:
		return "gossip"
	}
}

func (n *Node) adminPlan() adminapi.Plan {
	w := n.worlds.world.Load()
	byModel := map[regions.ModelName]string{}
	for _, label := range slices.Sorted(maps.Keys(w.labels)) {
		if m := w.labels[label]; byModel[m] == "" {
			byModel[m] = label
		}
	}
	out := adminapi.Plan{Table: fmt.Sprintf("%016x", w.table.Hash), Made: w.table.Made, TTL: ms(regions.MicrosOf(w.table.TTL)), Services: []adminapi.Service{}}
	for _, m := range w.table.Models() {
		s := w.table.Services[m]
		a := adminapi.Service{Model: string(m), Label: byModel[m], AllLost: s.AllLost, Barred: s.Barred, Regions: []adminapi.Supply{}}
		for i, have := range s.Supply {
			if have.Tier != director.Absent {
				a.Regions = append(a.Regions, adminapi.Supply{
					Region: string(w.table.Regions[i].ID), Capacity: slots(have.Capacity), Load: slots(have.Load), Planned: slots(have.Planned),
				})
			}
		}
		out.Services = append(out.Services, a)
	}
	return out
}

// adminOverrides are the operators' words that hold now, and those that lost.
func (n *Node) adminOverrides(*http.Request) (any, error) {
	s := override.Stand(n.gossip.Overrides(), n.opts.Now())
	if s.Holds == nil {
		s.Holds = []override.Override{}
	}
	if s.Lost == nil {
		s.Lost = []override.Lost{}
	}
	return s, nil
}

// adminOverride takes an operator's signed word. Who may reach the API may hand it in,
// but only the signature is believed.
func (n *Node) adminOverride(r *http.Request) (any, error) {
	var in struct {
		Cert   []byte `json:"cert"`   // the operator's, DER
		Record []byte `json:"record"` // as [trust.SignOverride] gives it
		Force  bool   `json:"force"`  // although regions would be overrun
	}
	if err := admin.Read(r, &in); err != nil {
		return nil, err
	}
	if len(in.Cert) == 0 || len(in.Record) == 0 {
		return nil, admin.Invalid("want an operator's certificate and signed record; rhumb drain, weight, pin and freeze make them")
	}
	o, err := n.gossip.Submit(in.Cert, in.Record, func(o *override.Override) error {
		if err := n.meant(o); err != nil || in.Force || o.Lifts || o.Do == override.Freeze {
			return err
		}
		if strains := n.strains(o); len(strains) > 0 {
			return &admin.Error{Status: http.StatusConflict, Err: fmt.Errorf("%s; use --force to have it all the same", preflight.Text(strains))}
		}
		return nil
	})
	switch {
	case errors.Is(err, gossip.ErrStale):
		return nil, &admin.Error{Status: http.StatusConflict, Err: fmt.Errorf("%w: look again and repeat", err)}
	case errors.As(err, new(*admin.Error)):
		return nil, err
	case err != nil:
		return nil, &admin.Error{Status: http.StatusForbidden, Err: err}
	}
	n.keep() // it is on disk before its owner is told that it holds
	return o, nil
}

// strains are what an operator's word would be too much for.
func (n *Node) strains(o *override.Override) []preflight.Strain {
	in, now := n.worlds.world.Load().inputs, n.opts.Now()
	if o.Clients.IsValid() {
		return preflight.Pinned(in, now, o.Region, n.census.Elsewhere(o.Clients, o.Region))
	}
	return preflight.Try(in, now, *o)
}

// adminChallenges are the records for certificates that are there.
func (n *Node) adminChallenges() any {
	type challenge struct {
		Name    string    `json:"name"`
		Value   string    `json:"value"`
		Expires time.Time `json:"expires"`
	}
	out := []challenge{}
	for _, r := range n.acme.All() {
		out = append(out, challenge{r.Name + "." + n.answerer.zone, r.Value, time.UnixMicro(r.Expires).UTC()})
	}
	return out
}

// adminChallenge sets or removes a record for a certificate, as an update by DNS does.
func (n *Node) adminChallenge(r *http.Request) (any, error) {
	var in struct {
		Name   string `json:"name"` // with the zone's or without
		Value  string `json:"value"`
		Remove bool   `json:"remove"`
	}
	if err := admin.Read(r, &in); err != nil {
		return nil, err
	}
	name := strings.TrimSuffix(strings.ToLower(in.Name), ".")
	change := acme.Change{Name: strings.TrimSuffix(name, "."+strings.TrimSuffix(n.answerer.zone, ".")), Value: in.Value, Remove: in.Remove}
	if err := change.Check(); err != nil {
		return nil, admin.Invalid("%s", err)
	}
	if err := n.acme.Change(r.Context(), []acme.Change{change}); err != nil {
		return nil, &admin.Error{Status: http.StatusServiceUnavailable, Err: fmt.Errorf("%w: repeat it", err)}
	}
	return n.adminChallenges(), nil
}

// meant refuses a new word on a region or model that nobody has heard of: it would hold
// for days and do nothing, while its owner believes that it does.
func (n *Node) meant(o *override.Override) error {
	t := n.Table()
	if o.Lifts {
		return nil
	}
	if o.Region != "" && t.Place(o.Region) == nil {
		var known []string
		for _, p := range t.Regions {
			known = append(known, string(p.ID))
		}
		return unknown("region", string(o.Region), known)
	}
	if _, served := t.Services[o.Model]; o.Model != "" && !served {
		var known []string
		for _, m := range t.Models() {
			known = append(known, string(m))
		}
		return unknown("model", string(o.Model), known)
	}
	return nil
}

func unknown(what, name string, known []string) error {
	if near := spelling.Nearest(name, known); near != "" {
		return admin.Invalid("no %s %q; did you mean %s?", what, name, near)
	}
	if len(known) == 0 {
		return admin.Invalid("no %s %q: this director has heard of none yet", what, name)
	}
	return admin.Invalid("no %s %q; there are %s", what, name, strings.Join(known, ", "))
}

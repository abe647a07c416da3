package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/acme"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/internal/challenges"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
)

// challengesKey is the gossip key for ACME challenge records.
const challengesKey = "director/certificates"

func (n *Node) publishChallenges(payload []byte) error {
	return n.gossip.Publish(gossip.Record{Kind: wire.Kind_RECORD, Key: challengesKey, Payload: payload, Audience: gossip.Audience{Role: gossip.RoleDirector}})
}

// PresentChallenges has all directors serve the ACME challenges for this director's own certificate; see
// [gossip.Node.PresentChallenges].
func (n *Node) PresentChallenges(ctx context.Context, all []gossip.DNSChallenge) error {
	return n.gossip.PresentChallenges(ctx, all)
}

// handleChallenges serves a member's ACME challenges if it may serve their names.
func (n *Node) handleChallenges(from *fleet.Cert, member string, all []gossip.DNSChallenge, at time.Time) error {
	if n.opts.isShadow() {
		return nil // no authority queries this director
	}
	w := n.loop.state.Load()
	zone := challenges.Zone{Name: strings.TrimSuffix(n.answerer.zone, "."), Routed: func(host string, geographies []string) bool {
		x, known := w.lookup(host)
		planned := w.table.At(x.host).Services[x.model]
		barred := planned != nil && !planned.Residency.Geographies().Allows("", geographies) // an agent asks for names whatever their only
		return known && x.service != nil && !x.why && !barred
	}}
	if err := n.presented.Set(zone, from, member, all, at); err != nil {
		n.log.Warn("refused a member's ACME challenges", "member", member, "error", err)
		return err
	}
	// Resolvers look up the parents of a challenge's name first, and the authority checks them for CAA records.
	_, listed := w.names[from.Name+"."+regionLabel]
	if !w.synced && n.opts.Now().Sub(n.created) < firstSync || from.Role == fleet.RoleRegion && !listed {
		return errors.New("it does not answer for the member's names yet")
	}
	return nil
}

// challengeTexts returns the TXT values of a challenge name, which is relative to the zone.
func (n *Node) challengeTexts(name string) []string {
	all := append(n.acme.Texts(name), n.presented.Texts(name, n.opts.Now())...)
	slices.Sort(all)
	return slices.Compact(all)
}

// applyDNSUpdate applies a dynamic update. Only ACME challenge records may change.
func (n *Node) applyDNSUpdate(ctx context.Context, changes []update.Change) error {
	all := make([]acme.Change, len(changes))
	for i, c := range changes {
		all[i] = acme.Change{Name: strings.TrimSuffix(c.Name, "."+n.answerer.zone), Value: c.Value, Remove: c.Remove}
		if err := all[i].Check(); err != nil {
			return fmt.Errorf("%w: %w", update.ErrRefused, err)
		}
	}
	return n.acme.Change(ctx, all)
}

// adminChallenges returns the live ACME challenge records.
func (n *Node) adminChallenges() []adminapi.Challenge {
	out := []adminapi.Challenge{}
	for _, r := range append(n.acme.All(), n.presented.All(n.opts.Now())...) {
		out = append(out, adminapi.Challenge{Name: r.Name + "." + n.answerer.zone, Value: r.Value, Expires: time.UnixMicro(r.Expires).UTC()})
	}
	return out
}

// adminChallenge adds or removes an ACME challenge record, like a dynamic DNS update.
func (n *Node) adminChallenge(r *http.Request) (any, error) {
	var in adminapi.ChallengeChange
	if err := admin.Read(r, &in); err != nil {
		return nil, err
	}
	name := strings.TrimSuffix(strings.ToLower(in.Name), ".")
	change := acme.Change{Name: strings.TrimSuffix(name, "."+strings.TrimSuffix(n.answerer.zone, ".")), Value: in.Value, Remove: in.Remove}
	if err := change.Check(); err != nil {
		return nil, admin.Invalid("%s", err)
	}
	if err := n.acme.Change(r.Context(), []acme.Change{change}); err != nil {
		return nil, &admin.Error{Status: http.StatusServiceUnavailable, Err: fmt.Errorf("%w; retry the request", err)}
	}
	return n.adminChallenges(), nil
}

package node

import (
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/rollout"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// maxSaid is how many other directors' controls wait for the mind, which takes them ten
// times a second. Each says its own once a second, and more often while much changes.
const maxSaid = 64

// said is what other directors said of their plans since the mind last took it.
type said struct {
	mu  sync.Mutex
	all []director.Shared
}

// add keeps what one says. Of too many the oldest goes: it is said again.
func (s *said) add(x director.Shared) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) >= maxSaid {
		s.all = slices.Delete(s.all, 0, 1)
	}
	s.all = append(s.all, x)
}

func (s *said) take() []director.Shared {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.all
	s.all = nil
	return all
}

// heard takes a record from gossip.
func (n *Node) heard(r gossip.Received) {
	if r.Body.GetKind() == wire.Kind_RECORD && r.Body.GetKey() == certificates && r.From.Role == fleet.RoleDirector {
		if err := n.acme.Hear(r.Body.GetOrigin(), r.Body.GetPayload()); err != nil {
			n.log.Warn("failed to decode ACME challenge records from peer director", "from", r.From.Name, "error", err)
		}
		return
	}
	if r.Body.GetKind() != wire.Kind_CONTROL {
		return
	}
	c, err := wire.DecodeControl(r.Body.GetPayload())
	if err != nil {
		n.log.Warn("failed to decode planner state from peer director", "from", r.From.Name, "error", err)
		return
	}
	n.worlds.said.add(sharedOf(c, r.From.Name, n.opts.Now()))
	if z := c.GetZone(); z != nil {
		n.stage.Hear(r.From.Name, rollout.Word{Settings: z.GetSettings(), Age: time.Duration(z.GetAge()) * time.Second, TakenBack: z.GetTakenBack()}, n.opts.Now())
	}
}

// directors are the others that are alive.
func (n *Node) directors() []string {
	var out []string
	for _, m := range n.gossip.Members() {
		if m.Role == gossip.RoleDirector && m.State == gossip.MemberAlive && m.Name != n.opts.Gossip.Name {
			out = append(out, m.Name)
		}
	}
	return out
}

// tell says to all directors what the next plan is made from.
func (n *Node) tell(control *director.Control, frozen bool) {
	now := n.opts.Now()
	c, own := controlOf(&control.Shared, now, frozen), n.stage.Say(now)
	c.Zone = &wire.Zone{Settings: own.Settings, Age: uint32(own.Age / time.Second), TakenBack: own.TakenBack}
	payload, err := wire.EncodeControl(c)
	if err == nil {
		err = n.gossip.Publish(gossip.Record{Kind: wire.Kind_CONTROL, Payload: payload, Audience: gossip.Audience{Role: gossip.RoleDirector}})
	}
	if err != nil {
		n.log.Error("failed to publish planner state to peer directors", "error", err)
	}
}

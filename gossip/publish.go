package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/beat"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// heartbeat is how often a status is sent when nothing changes.
	heartbeat = beat.Every
	// renewal is how long a status is repeated that was not renewed. An agent
	// renews it each heartbeat; beyond four of them its loop hangs, and silence is
	// the truth about it.
	renewal = 4 * heartbeat
)

// Record is something to publish other than a status.
type Record struct {
	Kind wire.Kind
	// Key tells records of one kind apart: a spill row's is "<region>/<model>".
	// The newest of each key wins.
	Key     string
	Payload []byte
	// Audience is who is sent the record. All but spill rows, loads of pods and control
	// of plans reach everybody else too, by push/pull.
	Audience Audience
}

// publisher is what this member says of itself.
type publisher struct {
	mu             sync.Mutex
	epoch, version uint64
	status         []byte       // payload, nil before the first
	digest         *wire.Digest // of status
	digests        digests
	shape          string // the status without its load figures
	renewed        time.Time
	beats          beat.Beats
	records        map[slot]Record // of other kinds that push/pull carries

	kick    chan struct{} // capacity 1: beats were rescheduled
	clamped sync.Map      // figures that were clamped, which is logged once
}

// PublishStatus makes s the agent's status. Agent, Epoch, Version and Protocol
// are the node's and filled in; s is not kept. It is sent every
// regions.StatusEvery for as long as it is renewed within four of them, and at 0,
// 100 and 300 ms after a change of anything but load figures.
//
// Slots beyond the certificate's, more than wire.MaxRequests in flight or queued
// and times above an hour are cut to that. The error says which other bound or
// limit of the certificate it breaks; then the status before stays.
func (n *Node) PublishStatus(s regions.Status) error {
	s.Agent, s.Protocol = regions.AgentID(n.opts.Name), regions.ProtocolVersion
	cert := n.cert()
	if cert.Role != fleet.RoleRegion || string(s.Region) != cert.Name {
		return fmt.Errorf("publish status of region %q: certificate belongs to %s %q", s.Region, cert.Role, cert.Name)
	}
	n.clamp(&s)
	if err := cert.Grant.AllowsStatus(&s); err != nil {
		return fmt.Errorf("publish status of region %q: %w", s.Region, err)
	}
	payload, err := wire.EncodeStatus(&s)
	if err != nil {
		return fmt.Errorf("publish status: %w", err)
	}
	shape, err := shapeOf(s)
	if err != nil {
		return fmt.Errorf("publish status: %w", err)
	}
	p, now := &n.own, n.now()
	p.mu.Lock()
	p.status, p.digest, p.renewed = payload, wire.DigestOf(&s), now
	changed := shape != p.shape
	p.shape = shape
	if changed {
		p.beats.Changed(now)
	}
	due := p.beats.Renewed(now)
	p.mu.Unlock()
	if changed || due {
		p.nudge()
	}
	return nil
}

// shapeOf is what of a status is sent at once when it changes: all but the load
// figures, which change with every request.
func shapeOf(s regions.Status) (string, error) {
	models := make([]regions.ModelStatus, len(s.Models))
	for i, m := range s.Models {
		m.InFlight, m.Queued, m.Wait, m.TTFT, m.Residence, m.Arrivals, m.Completions = 0, 0, 0, 0, 0, 0, 0
		models[i] = m
	}
	s.Models = models
	b, err := wire.EncodeStatus(&s)
	return string(b), err
}

// fleeting reports whether records of a kind are said to whom they concern and then
// forgotten: others come before anybody could pass them on.
func fleeting(kind wire.Kind) bool {
	return kind == wire.Kind_SPILL || kind == wire.Kind_PODS || kind == wire.Kind_CONTROL || kind == wire.Kind_VIEW
}

// Publish sends a record once to its audience and, unless it is a spill row, the load of
// pods or control of plans, keeps it for push/pull. Statuses go by PublishStatus. Before Run it is only
// kept.
func (n *Node) Publish(r Record) error {
	if r.Kind == wire.Kind_STATUS {
		return errors.New("publish record: use PublishStatus for statuses")
	}
	if want, ok := trust.Signers[r.Kind]; ok && want != n.cert().Role {
		return fmt.Errorf("publish record: a %s may not sign %s", n.cert().Role, r.Kind)
	}
	p := &n.own
	p.mu.Lock()
	raw, k, err := n.sealLocked(r.Kind, r.Key, r.Payload)
	if err == nil && !fleeting(r.Kind) {
		p.records[k] = r
	}
	p.mu.Unlock()
	if err != nil {
		return fmt.Errorf("publish record: %w", err)
	}
	n.send(k, raw, r.Audience)
	return nil
}

// sealLocked signs the next version of a record and, unless it is fleeting, puts it
// into the store, where push/pull and Snapshot find it. A director of 100 regions with 8 models writes 800 rows a second, more than any certificate's
// share, and nobody asks it for one again.
func (n *Node) sealLocked(kind wire.Kind, key string, payload []byte) ([]byte, slot, error) {
	p := &n.own
	body := &wire.Body{Kind: kind, Origin: n.opts.Name, Epoch: p.epoch, Version: p.version + 1, Key: key, Payload: payload}
	raw, err := n.sign(body)
	if err != nil {
		return nil, slot{}, err
	}
	k := slot{role: n.cert().Role, kind: kind, origin: n.opts.Name, key: key}
	if !fleeting(kind) {
		if err := n.keep(k, body, raw); err != nil {
			return nil, slot{}, err
		}
	}
	p.version++
	return raw, k, nil
}

// sign gives the envelope of a body of this member's.
func (n *Node) sign(body *wire.Body) ([]byte, error) { return trust.Seal(n.identity.Load(), body) }

// keep puts an own record into the store.
func (n *Node) keep(k slot, body *wire.Body, raw []byte) error {
	cert := n.cert()
	r := &record{
		by: subject{role: cert.Role, name: cert.Name}, epoch: body.GetEpoch(), version: body.GetVersion(),
		raw: raw, heard: n.now(), keyID: cert.KeyID, notAfter: cert.NotAfter,
	}
	if k.kind == wire.Kind_STATUS {
		var err error
		if r.status, err = wire.DecodeStatus(body); err != nil {
			return err
		}
	}
	if why, ok := n.store.put(k, r, r.heard); !ok {
		return fmt.Errorf("store record %v %q from %q: %s", k.kind, k.key, k.origin, why)
	}
	return nil
}

// isOwn reports whether records of that role and origin are this member's. (A
// region and a director may share a name.)
func (n *Node) isOwn(role fleet.Role, origin string) bool {
	return origin == n.opts.Name && role == n.cert().Role
}

// order is the epoch and version that this member's records are at.
func (p *publisher) order() (epoch, version uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.epoch, p.version
}

// republish says all records again that were said and kept.
func (n *Node) republish() {
	n.own.mu.Lock()
	again := slices.Collect(maps.Values(n.own.records))
	n.own.mu.Unlock()
	for _, r := range again {
		if err := n.Publish(r); err != nil {
			n.log.Warn("failed to republish record", "kind", kindName(r.Kind), "key", r.Key, "err", err)
		}
	}
}

// beat sends the status whenever it is due.
func (n *Node) beat(ctx context.Context) {
	p := &n.own
	timer := time.NewTimer(heartbeat)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.kick:
		case <-timer.C:
		}
		timer.Reset(n.beatOnce())
	}
}

// beatOnce sends the status if it is due and gives the time until it is next.
func (n *Node) beatOnce() time.Duration {
	p, now := &n.own, n.now()
	p.mu.Lock()
	if wait := p.beats.Next().Sub(now); wait > 0 {
		p.mu.Unlock()
		return wait
	}
	p.beats.Sent(now)
	wait := p.beats.Next().Sub(now)
	if p.status == nil || now.Sub(p.renewed) > renewal {
		p.mu.Unlock()
		return wait
	}
	raw, k, err := n.sealLocked(wire.Kind_STATUS, "", p.status)
	var digest *wire.Body
	var digestRaw []byte
	if err == nil {
		digest, digestRaw, err = n.sealDigestLocked(now)
	}
	p.mu.Unlock()
	if err != nil {
		n.log.Error("failed to publish status", "err", err)
		return wait
	}
	if digest != nil {
		n.passOn(slot{role: k.role, kind: wire.Kind_DIGEST, origin: k.origin}, digest, digestRaw, now)
	}
	n.changed()
	n.send(k, raw, Audience{Role: RoleDirector})
	n.send(k, raw, Audience{Role: RoleAgent, Region: n.opts.region()})
	return wait
}

// pause waits, and reports whether ctx goes on.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// nudge makes beat look at the schedule again.
func (p *publisher) nudge() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

// longestWait is the longest wait and TTFT that a status says. Directors have
// long turned away from a region at which requests wait for an hour, and a figure
// that grows without bound under overload must not silence who says it.
const longestWait = regions.Micros(time.Hour / time.Microsecond)

// clamp cuts the figures of a status to what receivers accept, in a copy of its
// models: what they refuse would leave an overloaded region silent.
func (n *Node) clamp(s *regions.Status) {
	slots := wire.MaxSlots
	if most := n.cert().Grant.MaxSlots; most > 0 {
		slots = min(slots, regions.Slots(most))
	}
	s.Models = slices.Clone(s.Models)
	for i := range s.Models {
		m := &s.Models[i]
		cut(n, m.Name, "slots", &m.Slots, slots)
		cut(n, m.Name, "in-flight", &m.InFlight, wire.MaxRequests)
		cut(n, m.Name, "queued", &m.Queued, wire.MaxRequests)
		cut(n, m.Name, "wait", &m.Wait, longestWait)
		cut(n, m.Name, "ttft", &m.TTFT, longestWait)
		cut(n, m.Name, "residence", &m.Residence, longestWait)
	}
}

// cut is clamp for one figure; the first of its kind that is cut is logged.
func cut[T regions.MilliSlots | regions.Micros | uint32](n *Node, model regions.ModelName, what string, value *T, most T) {
	if *value <= most {
		return
	}
	if _, again := n.own.clamped.LoadOrStore(what, true); !again {
		n.log.Warn("clamped status value to the certificate or protocol limit",
			"figure", what, "model", model, "value", *value, "most", most)
	}
	*value = most
}

// Audience says who is sent a record directly. The zero value is every member.
type Audience struct {
	Role   Role       // AnyRole is all
	Region regions.ID // empty is all; directors have none
}

func (a Audience) holds(m *Member) bool {
	return (a.Role == AnyRole || a.Role == m.Role) && (a.Region == "" || a.Region == m.Region)
}

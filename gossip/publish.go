package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// maxStatusAge is how long a status is resent without a new PublishStatus
	// call. An agent that has not updated its status for four heartbeats is hung
	// and should appear silent to directors.
	maxStatusAge = 4 * heartbeat.Every
)

// Record is the input to [Node.Publish]. Statuses use [Node.PublishStatus] instead.
type Record struct {
	Kind wire.Kind
	// Key distinguishes records of one kind. For example, a list of spillover targets has the key
	// "<region>/<model>". The newest record for each key wins.
	Key     string
	Payload []byte
	// Audience selects the direct recipients. Push/pull also delivers the record to all other
	// members unless it is ephemeral (SPILL, PODS, CONTROL or VIEW).
	Audience Audience
}

// publisher holds the state of the records that this member originates.
type publisher struct {
	mu             sync.Mutex
	epoch, version uint64
	status         []byte       // payload, nil before the first
	digest         *wire.Digest // summary of status
	digests        digestSchedule
	fingerprint    string // encoded status without load values, for change detection
	renewed        time.Time
	beats          heartbeat.Beats
	records        map[recordKey]Record // non-ephemeral records, kept for republishing

	kick    chan struct{} // capacity 1; signals a schedule change
	clamped sync.Map      // fields whose clamping has been logged
}

// PublishStatus sets the agent's status. The node fills in Agent, Epoch, Version and Protocol
// and does not retain s. The status is sent every core.StatusEvery, for up to four
// intervals after the last call, and at 0, 100 and 300 ms after any change other than load.
//
// Slots are clamped to the certificate's limit, request counts to wire.MaxRequests and
// durations to an hour. Any other violation returns an error and leaves the previous status in
// place.
func (n *Node) PublishStatus(s core.Status) error {
	s.Agent, s.Protocol = core.AgentID(n.opts.Name), core.ProtocolVersion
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
	fingerprint, err := statusFingerprint(s)
	if err != nil {
		return fmt.Errorf("publish status: %w", err)
	}
	agents := len(n.members.filter(func(e *member) bool { return e.Role == RoleAgent && e.State == MemberAlive }))
	p, now := &n.own, n.now()
	p.mu.Lock()
	p.status, p.digest, p.renewed = payload, wire.DigestOf(&s), now
	p.digests.noteCaches(p.digest.GetCaches(), agents)
	changed := fingerprint != p.fingerprint
	p.fingerprint = fingerprint
	if changed {
		p.beats.Changed(now)
	}
	due := p.beats.Renewed(now)
	p.mu.Unlock()
	if changed || due {
		p.notify()
	}
	return nil
}

// statusFingerprint encodes s without its load values, which change with every request. A change in the
// result triggers an immediate send.
func statusFingerprint(s core.Status) (string, error) {
	models := make([]core.ModelStatus, len(s.Models))
	for i, m := range s.Models {
		m.InFlight, m.Queued, m.Wait, m.TTFT, m.Residence, m.Arrivals, m.Completions = 0, 0, 0, 0, 0, 0, 0
		m.LowInFlight, m.LowQueued = 0, 0
		m.SpilledIn, m.SpilledInFailures = 0, 0
		m.CacheQueries, m.CacheHits = 0, 0
		m.ContextTokens, m.LowContextTokens, m.HeldBack, m.ProvenCache = 0, 0, 0, 0
		m.NewcomerTokens = 0
		m.CacheTokens = min(m.CacheTokens, 1) // the size may move with the load, and only whether it is known counts
		if m.SlotsSource == core.SlotsLearned {
			m.Slots, m.Proven, m.Unproven = 0, 0, false // estimated slots move with the load
		}
		models[i] = m
	}
	s.Models = models
	s.Forwarded = nil
	b, err := wire.EncodeStatus(&s)
	return string(b), err
}

// isEphemeral reports whether records of this kind are superseded too quickly to be worth
// including in push/pull.
func isEphemeral(kind wire.Kind) bool {
	return kind == wire.Kind_SPILL || kind == wire.Kind_PODS || kind == wire.Kind_CONTROL || kind == wire.Kind_VIEW
}

// Publish sends a record once to its audience and stores it for push/pull unless it is
// ephemeral (see [Record]). Before Run, the record is only stored.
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
	if err == nil && !isEphemeral(r.Kind) {
		p.records[k] = r
	}
	p.mu.Unlock()
	if err != nil {
		return fmt.Errorf("publish record: %w", err)
	}
	n.send(k, raw, r.Audience)
	return nil
}

// sealLocked signs the next version of a record and stores it for push/pull and Snapshot. Ephemeral
// records (see isEphemeral) are not stored, because peers never request them again and they would
// exceed the signer's storage quota: a director of 100 regions with 8 models publishes 800 lists of
// spillover targets per second.
func (n *Node) sealLocked(kind wire.Kind, key string, payload []byte) ([]byte, recordKey, error) {
	p := &n.own
	body := &wire.Body{Kind: kind, Origin: n.opts.Name, Epoch: p.epoch, Version: p.version + 1, Key: key, Payload: payload}
	raw, err := n.sign(body)
	if err != nil {
		return nil, recordKey{}, err
	}
	k := recordKey{role: n.cert().Role, kind: kind, origin: n.opts.Name, key: key}
	if !isEphemeral(kind) {
		if err := n.storeOwn(k, body, raw); err != nil {
			return nil, recordKey{}, err
		}
	}
	p.version++
	return raw, k, nil
}

// sign returns the signed envelope for body.
func (n *Node) sign(body *wire.Body) ([]byte, error) { return trust.Seal(n.identity.Load(), body) }

// storeOwn stores a record that this member originated.
func (n *Node) storeOwn(k recordKey, body *wire.Body, raw []byte) error {
	r := newRecord(n.cert(), body, raw, trust.Judgement{}, n.now())
	if k.kind == wire.Kind_STATUS {
		var err error
		if r.status, err = wire.DecodeStatus(body); err != nil {
			return err
		}
	}
	if reason, ok := n.store.put(k, r, r.received); !ok {
		return fmt.Errorf("store record %v %q from %q: %s", k.kind, k.key, k.origin, reason)
	}
	return nil
}

// isOwn reports whether role and origin identify this member. The role matters because a
// region and a director may share a name.
func (n *Node) isOwn(role fleet.Role, origin string) bool {
	return origin == n.opts.Name && role == n.cert().Role
}

// currentVersion returns this member's current epoch and version.
func (p *publisher) currentVersion() (epoch, version uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.epoch, p.version
}

// republish signs and sends all retained records again.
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

// heartbeatLoop sends the status whenever it is due.
func (n *Node) heartbeatLoop(ctx context.Context) {
	p := &n.own
	timer := time.NewTimer(heartbeat.Every)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.kick:
		case <-timer.C:
		}
		timer.Reset(n.sendHeartbeat())
	}
}

// sendHeartbeat sends the status if it is due and returns the delay until the next send.
func (n *Node) sendHeartbeat() time.Duration {
	p, now := &n.own, n.now()
	p.mu.Lock()
	if wait := p.beats.Next().Sub(now); wait > 0 {
		p.mu.Unlock()
		return wait
	}
	p.beats.Sent(now)
	wait := p.beats.Next().Sub(now)
	if p.status == nil || now.Sub(p.renewed) > maxStatusAge {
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
		n.queueBroadcast(recordKey{role: k.role, kind: wire.Kind_DIGEST, origin: k.origin}, digest, digestRaw, now)
	}
	n.notifyChanged()
	n.send(k, raw, Audience{Role: RoleDirector})
	n.send(k, raw, Audience{Role: RoleAgent, Region: n.opts.region()})
	return wait
}

// notify wakes the heartbeat loop to recheck its schedule.
func (p *publisher) notify() { wakeup.Notify(p.kick) }

// maxReportedDuration caps the durations in a status, such as the queue wait. Under overload these can
// keep growing, and must not reach a value at which receivers reject the status. The cap does not
// affect routing, because directors stop sending clients to a region long before its wait is an hour.
const maxReportedDuration = core.Micros(time.Hour / time.Microsecond)

// clamp limits the values in s to what receivers accept, copying s.Models first. Otherwise an
// overloaded region's statuses would be rejected and it would appear silent.
func (n *Node) clamp(s *core.Status) {
	slots := wire.MaxSlots
	if limit := n.cert().Grant.MaxSlots; limit > 0 {
		slots = min(slots, core.Slots(limit))
	}
	s.Models = slices.Clone(s.Models)
	for i := range s.Models {
		m := &s.Models[i]
		clampField(n, m.Name, "slots", &m.Slots, slots)
		clampField(n, m.Name, "in-flight", &m.InFlight, wire.MaxRequests)
		clampField(n, m.Name, "queued", &m.Queued, wire.MaxRequests)
		clampField(n, m.Name, "wait", &m.Wait, maxReportedDuration)
		clampField(n, m.Name, "ttft", &m.TTFT, maxReportedDuration)
		clampField(n, m.Name, "residence", &m.Residence, maxReportedDuration)
	}
}

// clampField clamps one value and logs the first occurrence per field.
func clampField[T core.MilliSlots | core.Micros | uint32](n *Node, model core.ModelName, what string, value *T, limit T) {
	if *value <= limit {
		return
	}
	if _, again := n.own.clamped.LoadOrStore(what, true); !again {
		n.log.Warn("a status value exceeds the certificate or protocol limit; publishing the limit instead",
			"figure", what, "model", model, "value", *value, "most", limit)
	}
	*value = limit
}

// Audience selects the direct recipients of a record. The zero value selects every member.
type Audience struct {
	Role   Role          // AnyRole matches all roles
	Region core.RegionID // empty matches all; directors have no region
}

func (a Audience) includes(m *Member) bool {
	return (a.Role == AnyRole || a.Role == m.Role) && (a.Region == "" || a.Region == m.Region)
}

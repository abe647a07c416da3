package gossip

import (
	"time"

	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

const (
	// digestInterval, plus a random delay of up to digestJitter, is how often an agent publishes a
	// digest while its status is unchanged. A digest is a short summary from which members detect that
	// they missed a status. The jitter desynchronizes agents that started together.
	//
	// The interval is chosen to fit the gossip bandwidth. With 200 agents, each member relays 20
	// digests per second. A digest takes at most 219 bytes and is sent 2·ceil(log10(201)) = 6 times,
	// which adds up to 26 kB/s. A member can send 48 kB/s: four 1,200-byte packets every 100 ms.
	digestInterval = heartbeat.DigestEvery - digestJitter/2
	digestJitter   = time.Second
	// A digest that announces a change in urgentFields is published urgentDigestCount times,
	// urgentDigestInterval apart. At 10% packet loss, a single broadcast fails to reach 3 in 100
	// members, whereas three broadcasts fail to reach only 3 in 100,000.
	urgentDigestInterval = time.Second
	urgentDigestCount    = 3
	// minDigestGap is the minimum interval between digests, however often the status changes.
	minDigestGap = heartbeat.Every
	// Other regions move conversations to caches with room, so a change in how full those are brings the next digest
	// forward. It follows the last one after cacheDigestGap, or after cacheDigestGapPerAgent for each agent if that is
	// longer, which keeps a fleet within the 20 digests per second above.
	cacheDigestGap         = 2 * time.Second
	cacheDigestGapPerAgent = 50 * time.Millisecond
)

// urgentFields holds the status fields whose change triggers an immediate digest.
type urgentFields struct {
	draining, stopping, serving bool
	endpoints, roster           uint64
}

func urgentFieldsOf(d *wire.Digest) urgentFields {
	return urgentFields{draining: d.GetDraining(), stopping: d.GetStopping(), serving: d.GetSlots() > 0, endpoints: d.GetEndpoints(), roster: d.GetRoster()}
}

// digestSchedule tracks when an agent's next digest is due.
type digestSchedule struct {
	last    urgentFields
	caches  uint32 // see [wire.Digest.Caches]
	sent    time.Time
	next    time.Time
	repeats int // quick repeats left after an urgent change
}

// noteCaches brings the next digest forward if the use of the caches has changed.
func (d *digestSchedule) noteCaches(caches uint32, agents int) {
	soon := d.sent.Add(max(cacheDigestGap, time.Duration(agents)*cacheDigestGapPerAgent))
	if caches != d.caches && soon.Before(d.next) {
		d.next = soon
	}
	d.caches = caches
}

// due reports whether a digest should be sent now and, if so, schedules the next one.
func (d *digestSchedule) due(now time.Time, u urgentFields, jitter time.Duration) bool {
	if u != d.last {
		d.last, d.repeats, d.next = u, urgentDigestCount, d.sent.Add(minDigestGap)
	}
	if now.Before(d.next) {
		return false
	}
	d.sent, d.next = now, now.Add(digestInterval+jitter)
	if d.repeats = max(0, d.repeats-1); d.repeats > 0 {
		d.next = now.Add(urgentDigestInterval)
	}
	return true
}

// sealDigestLocked signs a digest of the latest signed status if one is due. The digest
// carries that status's epoch and version. The caller must hold the publisher's lock.
func (n *Node) sealDigestLocked(now time.Time) (body *wire.Body, raw []byte, err error) {
	p := &n.own
	if !p.digests.due(now, urgentFieldsOf(p.digest), time.Duration(n.intN(int(digestJitter)))) {
		return nil, nil, nil
	}
	payload, err := wire.EncodeDigest(p.digest)
	if err != nil {
		return nil, nil, err
	}
	body = &wire.Body{Kind: wire.Kind_DIGEST, Origin: n.opts.Name, Epoch: p.epoch, Version: p.version, Payload: payload}
	raw, err = n.sign(body)
	return body, raw, err
}

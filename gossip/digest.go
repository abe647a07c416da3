package gossip

import (
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
)

const (
	// digestEvery and digestJitter are how often an agent says its digest when
	// nothing changes. With 200 agents every member passes on 20 digests a second,
	// each 2·ceil(log10(201)) = 6 times in at most 214 bytes: 26 kB/s, of the 48 that
	// gossip of 4 packets of 1,200 bytes each 100 ms has room for. The jitter keeps
	// agents that started together from speaking together.
	digestEvery  = 9500 * time.Millisecond
	digestJitter = time.Second
	// digestAgain is how long after an urgent digest it is said again, and urgentTimes
	// how often it is said in all: what is passed on at random misses 3 of 100
	// members with 10 % loss, three times in a row 3 of 100,000.
	digestAgain = time.Second
	urgentTimes = 3
	// digestGap is the least time between two digests, however often the status
	// changes.
	digestGap = heartbeat
)

// urgency is what of a status is passed on as soon as it changes.
type urgency struct {
	draining, stopping, serving bool
	endpoints                   uint64
}

func urgencyOf(d *wire.Digest) urgency {
	return urgency{draining: d.GetDraining(), stopping: d.GetStopping(), serving: d.GetSlots() > 0, endpoints: d.GetEndpoints()}
}

// digests is when an agent says its digest.
type digests struct {
	said  urgency
	sent  time.Time
	next  time.Time
	again int // how often soon again, after an urgent change
}

// due reports whether a digest is to be said now, and notes that it is.
func (d *digests) due(now time.Time, u urgency, jitter time.Duration) bool {
	if u != d.said {
		d.said, d.again, d.next = u, urgentTimes, d.sent.Add(digestGap)
	}
	if now.Before(d.next) {
		return false
	}
	d.sent, d.next = now, now.Add(digestEvery+jitter)
	if d.again = max(0, d.again-1); d.again > 0 {
		d.next = now.Add(digestAgain)
	}
	return true
}

// sealDigestLocked signs the digest of the status that was sealed last, if it is
// due. It has the status's own epoch and version. The publisher's lock is held.
func (n *Node) sealDigestLocked(now time.Time) (body *wire.Body, raw []byte, err error) {
	p := &n.own
	if !p.digests.due(now, urgencyOf(p.digest), rand.N(digestJitter)) {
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

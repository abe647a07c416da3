package gossip

import (
	"fmt"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// publishedRecord is a record published by an agent or operator.
type publishedRecord struct {
	recordKey
	epoch, version uint64
	at             time.Time
	raw            []byte
}

// history models agents publishing and directors receiving over any path in any order.
// Certificates are created once because that is slow.
type history struct {
	roots     *fleet.Roots
	ids       map[string]*fleet.Identity
	now       time.Time
	epochs    []uint64 // by agent; 0 is silent
	version   uint64
	all       []publishedRecord
	directors []*receiver
}

var speakers = []string{"eu", "us"}

func newHistory(t *testing.T) *history {
	a := testFleet(t)
	h := &history{roots: fleet.NewRoots(a), ids: map[string]*fleet.Identity{}}
	for _, name := range speakers {
		h.ids[name] = testIdentity(t, a, fleet.RoleRegion, name)
	}
	h.ids["ns"], h.ids["alice"] = testIdentity(t, a, fleet.RoleDirector, "ns"), testIdentity(t, a, fleet.RoleOperator, "alice")
	return h
}

// director creates a director from persisted state, with all certificates installed.
func (h *history) director(t *rapid.T, m Memory) *receiver {
	o := DefaultOptions()
	o.Name, o.Identity, o.Roots, o.AllowPlaintext = "ns", h.ids["ns"], h.roots, true
	o.Transport = gossiptest.NewNetwork(1).Transport(netip.MustParseAddrPort("10.0.0.1:7946"))
	o.Now, o.Memory = func() time.Time { return h.now }, m
	n, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range h.ids {
		n.store.addCert(id.Cert)
	}
	return n.newReceiver()
}

// begin resets the history.
func (h *history) begin(t *rapid.T, directors int) {
	h.now, h.version, h.all, h.directors = start.Add(time.Hour), 0, nil, nil
	h.epochs = make([]uint64, len(speakers))
	for range directors {
		h.directors = append(h.directors, h.director(t, Memory{}))
	}
}

func (h *history) end() {
	for _, d := range h.directors {
		d.Kill()
	}
}

// status publishes an agent's next status.
func (h *history) status(t *rapid.T, agent int) publishedRecord {
	h.version++
	name := speakers[agent]
	payload, err := wire.EncodeStatus(&core.Status{Region: core.RegionID(name), Protocol: 1, Endpoints: h.ids[name].Cert.Grant.Endpoints})
	if err != nil {
		t.Fatal(err)
	}
	return h.publish(t, name, &wire.Body{Kind: wire.Kind_STATUS, Origin: name, Epoch: h.epochs[agent], Version: h.version, Payload: payload})
}

// publishOverride publishes an override.
func (h *history) publishOverride(t *rapid.T, lifts bool, region string) publishedRecord {
	h.version++
	at := override.Stamp(h.now.UnixMicro()) + override.Stamp(h.version)
	o := &override.Override{Do: override.Drain, Region: core.RegionID(region), Owner: "alice", Reason: "a test", At: at, Expires: h.now.Add(time.Hour)}
	if lifts {
		o.Lifts, o.Seen, o.Expires = true, at-1, time.Time{}
	}
	body, err := wire.EncodeOverride(o)
	if err != nil {
		t.Fatal(err)
	}
	return h.publish(t, "alice", body)
}

func (h *history) publish(t *rapid.T, who string, body *wire.Body) publishedRecord {
	raw, err := trust.Seal(h.ids[who], body)
	if err != nil {
		t.Fatal(err)
	}
	k := recordKey{role: h.ids[who].Cert.Role, kind: body.GetKind(), origin: body.GetOrigin(), key: body.GetKey()}
	s := publishedRecord{k, body.GetEpoch(), body.GetVersion(), h.now, raw}
	h.all = append(h.all, s)
	return s
}

func (h *history) deliver(d *receiver, kind byte, content []byte) {
	d.handleMessage(inbound{message: message(kind, content), at: h.now})
}

// exchange is one direction of a push/pull.
func (h *history) exchange(from, to *receiver) {
	to.mergeState(inbound{message: (*delegate)(from.Node).LocalState(false), at: h.now})
}

// step performs one random event.
func (h *history) step(t *rapid.T) {
	pick := func(what string, of int) int { return rapid.IntRange(0, of-1).Draw(t, what) }
	agent, i, k := pick("agent", len(speakers)), pick("director", len(h.directors)), pick("other", len(h.directors))
	d, other := h.directors[i], h.directors[k]
	switch what := rapid.SampledFrom([]string{"say", "say", "say", "relay", "exchange", "wait", "end or begin", "restart", "replay"}).Draw(t, "what"); {
	case what == "wait":
		h.now = h.now.Add(time.Duration(1+pick("seconds", 100)) * time.Second)
	case what == "say" && h.epochs[agent] > 0:
		s := h.status(t, agent)
		for _, d := range h.directors {
			if rapid.Bool().Draw(t, "arrives") {
				h.deliver(d, typeEnvelope, s.raw)
			}
		}
	case what == "end or begin" && h.epochs[agent] > 0:
		h.epochs[agent] = 0
	case what == "end or begin":
		h.version += 1000 // new epoch; versions restart
		h.epochs[agent] = h.version
	case what == "relay":
		if r := other.store.get(statusKey(speakers[agent])); r != nil {
			b := encodeRelayed(r.raw, h.now.Sub(r.received))
			d.handleMessage(inbound{message: b, at: h.now})
		}
	case what == "exchange":
		h.exchange(other, d)
	case what == "restart":
		m := d.Memory()
		d.Kill()
		h.directors[i] = h.director(t, m)
	case what == "replay" && len(h.all) > 0:
		h.replay(t, d, h.all[pick("recorded", len(h.all))])
	}
}

// replay resends a recorded status to a director that has the same or a newer one.
func (h *history) replay(t *rapid.T, d *receiver, s publishedRecord) {
	if epoch, version := d.store.versionOf(s.recordKey); (&wire.Body{Epoch: s.epoch, Version: s.version}).Newer(epoch, version) {
		return
	}
	h.deliver(d, typeEnvelope, s.raw)
	b := encodeRelayed(s.raw, 0)
	d.handleMessage(inbound{message: b, at: h.now})
}

// Under any mix of loss, relaying, replay and restart, a director never reverts to an older
// status or understates its age.
func TestHistory(t *testing.T) {
	h := newHistory(t)
	rapid.Check(t, func(t *rapid.T) {
		h.begin(t, 3)
		defer h.end()
		type place struct{ director, agent int }
		last := map[place]publishedRecord{}
		for range rapid.IntRange(5, 25).Draw(t, "steps") {
			h.step(t)
			for i, d := range h.directors {
				for k, name := range speakers {
					r := d.store.get(statusKey(name))
					if r == nil {
						continue
					}
					old := last[place{i, k}]
					if (&wire.Body{Epoch: old.epoch, Version: old.version}).Newer(r.epoch, r.version) {
						t.Fatalf("director %d went back from %d/%d to %d/%d of %s", i, old.epoch, old.version, r.epoch, r.version, name)
					}
					last[place{i, k}] = publishedRecord{epoch: r.epoch, version: r.version}
					for _, s := range h.all {
						if s.recordKey == statusKey(name) && s.epoch == r.epoch && s.version == r.version && r.received.After(s.at) {
							t.Fatalf("director %d dates a status of %s at %v old, but it was published %v ago", i, name, h.now.Sub(r.received), h.now.Sub(s.at))
						}
					}
				}
			}
		}
	})
}

// newestRecords returns a director's newest records, ignoring receipt times.
func (i *receiver) newestRecords() map[recordKey]string {
	out := map[recordKey]string{}
	for k, r := range i.store.records {
		out[k] = fmt.Sprintf("%d/%d", r.epoch, r.version)
	}
	return out
}

// Merging statuses and overrides is commutative, associative and idempotent.
func TestMerge(t *testing.T) {
	h := newHistory(t)
	rapid.Check(t, func(t *rapid.T) {
		h.begin(t, 3)
		a, b, c := h.directors[0], h.directors[1], h.directors[2]
		h.epochs = []uint64{1, 1}
		for range rapid.IntRange(1, 4).Draw(t, "records") {
			var s publishedRecord
			if rapid.Bool().Draw(t, "a word") {
				s = h.publishOverride(t, rapid.Bool().Draw(t, "lifts"), rapid.SampledFrom(speakers).Draw(t, "region"))
			} else {
				s = h.status(t, rapid.IntRange(0, 1).Draw(t, "agent"))
			}
			h.deliver(rapid.SampledFrom(h.directors).Draw(t, "director"), typeEnvelope, s.raw)
		}
		merged := func(in ...*receiver) *receiver {
			d := h.director(t, Memory{})
			h.directors = append(h.directors, d)
			for _, other := range in {
				h.exchange(other, d)
			}
			return d
		}
		defer func() { h.end() }()
		want := merged(a, b, c)
		for name, got := range map[string]*receiver{
			"in another order, and again": merged(c, a, b, a), "grouped": merged(a, merged(b, c)),
		} {
			if !reflect.DeepEqual(got.newestRecords(), want.newestRecords()) || !reflect.DeepEqual(got.Overrides(), want.Overrides()) {
				t.Errorf("%s: %v, want %v", name, got.newestRecords(), want.newestRecords())
			}
		}
	})
}

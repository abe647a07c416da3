package gossip

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

const (
	// rosterTimeout is how long a member waits for a roster before it asks another member. After repairAttempts
	// requests it waits for rosterPause.
	rosterTimeout = time.Second
	rosterPause   = 10 * time.Second
	// bytesPerResponse is the part of a roster that counts as one response in the rate limits.
	bytesPerResponse = roster.MaxBytes / (requestBurst - 1)
)

// rosterStore holds the rosters that statuses refer to. A roster needs no signature, because the status has its hash.
type rosterStore struct {
	mu      sync.Mutex
	library roster.Library
	own     *roster.Roster
	index   atomic.Pointer[roster.Index]
}

// rosterRequest tracks the requests for a missing roster.
type rosterRequest struct {
	tries int
	due   time.Time
}

// Followers returns the names that regions serve without an entry in their statuses. The result is immutable.
func (n *Node) Followers() *roster.Index { return n.rosters.index.Load() }

// PublishRoster offers the agent's encoded roster to the members that request it. Call it before publishing a status that
// refers to the roster.
func (n *Node) PublishRoster(encoded []byte) error {
	s := &n.rosters
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own != nil && bytes.Equal(s.own.Encoded, encoded) {
		return nil
	}
	r, err := roster.Decode(encoded)
	if err != nil {
		return fmt.Errorf("publish roster: %w", err)
	}
	s.own = r
	return nil
}

// Roster returns an encoded roster, or nil if this member lacks it.
func (n *Node) Roster(id core.RosterID) []byte {
	if r := n.findRoster(id); r != nil {
		return r.Encoded
	}
	return nil
}

// findRoster returns the roster with an ID, or nil.
func (n *Node) findRoster(id core.RosterID) *roster.Roster {
	s := &n.rosters
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own != nil && s.own.ID == id {
		return s.own
	}
	return s.library.Find(id)
}

// syncRosters matches the rosters with the statuses, and returns those that are missing.
func (n *Node) syncRosters(now time.Time) []roster.Want {
	s := &n.rosters
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own != nil {
		s.library.Add(s.own)
	}
	wanted := s.library.Sync(n.Snapshot(), now)
	if index := s.library.Index(); s.index.Swap(index) != index {
		n.notifyChanged()
	}
	return wanted
}

// addRoster decodes a roster, and keeps it if a status refers to it.
func (n *Node) addRoster(encoded []byte, now time.Time) error {
	s := &n.rosters
	r, err := roster.Decode(encoded)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.library.Add(r)
	s.mu.Unlock()
	n.syncRosters(now)
	return nil
}

// encodedRosters returns the rosters to persist.
func (n *Node) encodedRosters() [][]byte {
	n.rosters.mu.Lock()
	defer n.rosters.mu.Unlock()
	return n.rosters.library.Encoded()
}

// handleRoster processes the response to a roster request.
func (i *receiver) handleRoster(encoded []byte, now time.Time) {
	if _, requested := i.rosterRequests[roster.IDOf(encoded)]; !requested {
		return
	}
	if err := i.addRoster(encoded, now); err != nil {
		i.refuse(wire.Kind_STATUS, "", trust.Malformed, err)
	}
}

// requestRosters requests the missing rosters that are due, from their agents and other members in turn.
func (i *receiver) requestRosters(now time.Time) {
	before := i.rosterRequests
	i.rosterRequests = map[core.RosterID]rosterRequest{}
	for _, w := range i.syncRosters(now) {
		r := before[w.ID]
		if !now.Before(r.due) {
			i.requestRoster(w, r.tries)
			r = rosterRequest{r.tries + 1, now.Add(rosterTimeout)}
			if r.tries >= repairAttempts {
				r.due = now.Add(rosterPause)
			}
		}
		i.rosterRequests[w.ID] = r
	}
}

func (i *receiver) requestRoster(w roster.Want, tries int) {
	to := i.members.find(string(w.Agent))
	askOthers := to == nil || tries%2 == 1
	if others := i.statusHolders(w.Region); askOthers && len(others) > 0 {
		to = others[i.intN(len(others))]
	}
	if to == nil {
		return
	}
	b, err := wire.EncodeWant(&wire.Want{Origin: string(w.Agent), From: i.opts.Name, Roster: w.ID[:]})
	if err != nil {
		i.log.Error("failed to encode roster request", "origin", w.Agent, "err", err)
		return
	}
	i.sendMessage(to, "want roster "+string(w.Agent), message(typeRosterRequest, b))
}

// handleRosterRequest sends a roster to the member that asks for it.
func (i *receiver) handleRosterRequest(content []byte, now time.Time) {
	w, err := wire.DecodeWant(content)
	if err != nil {
		i.refuse(wire.Kind_STATUS, "", trust.Malformed, err)
		return
	}
	var id core.RosterID
	copy(id[:], w.GetRoster())
	r, to := i.findRoster(id), i.members.find(w.GetFrom())
	if r == nil || to == nil || !i.allowResponse(w.GetFrom(), 1+len(r.Encoded)/bytesPerResponse, now) {
		return
	}
	i.sendMessage(to, "roster "+w.GetOrigin(), message(typeRoster, r.Encoded))
	i.metrics.recordBytes.WithLabelValues("roster", "sent").Add(float64(len(r.Encoded)))
}

package quota

import (
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// askTimeout is how long a ledger waits for a page before it asks again.
	askTimeout = 2 * second

	// handoverEvery is how often, on average, a ledger asks a peer that it already knows for the daily
	// counts of processes that it does not hear from itself. The answer is empty unless it missed some.
	handoverEvery = 10 * second
)

// Ask requests counts that a ledger has missed. A ledger sends one when it first hears from a peer,
// and when a report was lost.
type Ask struct {
	// ID increases with each Ask of a ledger. Zero marks the greeting of a new ledger, which asks only for an empty report.
	ID uint64
	// Since selects the peer's own counters that were in a report after the one with this Seq. Zero
	// selects all of them.
	Since uint64
	// From is the lowest key to return.
	From uint64
	// Known, if not empty, also requests the daily counts of other sources. This is how counts outlive
	// the agent that made them. It maps a source to the total of today's tokens that the sender has
	// for it, and the peer returns the sources for which it has more.
	Known map[uint64]int64
}

// Page marks a message as the response to an [Ask].
type Page struct {
	// ID is the ID of the Ask.
	ID uint64
	// Next is the From with which to continue, or zero on the last page.
	Next uint64
}

// repair tracks which of a peer's reports have arrived.
type repair struct {
	synced bool   // a first series of pages is complete
	have   uint64 // everything up to this report is known
	lost   uint64 // the newest report that may have been lost
	newest uint64 // the highest Seq seen

	ask      *Ask   // awaiting its page, or nil
	asked    millis // when ask was sent
	upTo     uint64 // Seq of the first page in the current series
	handover millis // when to ask this peer for other sources' counts again

	answered uint64 // ID of the peer's last Ask
}

// track updates the record of received reports with a report or a page.
func (r *repair) track(m *Message) {
	previous := m.Seq
	if m.Page == nil && len(m.Entries) > 0 {
		previous--
	}
	if previous > r.newest {
		r.lost = previous
	}
	r.newest = max(r.newest, m.Seq)
	if r.synced && r.lost <= r.have {
		r.have = r.newest
	}
}

// nextAsk returns what to ask of the peer that sent m, or nil.
func (l *Ledger) nextAsk(p *peer, m *Message) *Ask {
	p.track(m)
	var ask Ask
	switch {
	case p.ask != nil && m.Page != nil && m.Page.ID == p.ask.ID:
		if ask = *p.ask; ask.From == 0 {
			p.upTo = m.Seq
		}
		if m.Page.Next == 0 {
			p.ask, p.synced, p.have = nil, true, max(p.have, p.upTo)
			if ask.Known != nil {
				l.handover, p.handover = l.now, l.now+handoverEvery*int64(l.countPresent())
				l.syncsAt = min(l.syncsAt, l.now+l.settle)
			}
			return nil
		}
		if ask.From = m.Page.Next; ask.Known != nil {
			l.handover = l.now + askTimeout
		}
	case m.Page != nil, p.ask != nil && l.now-p.asked < askTimeout:
		return nil
	case p.ask != nil:
		ask = *p.ask
	case l.now >= max(l.handover, p.handover):
		// Only one peer at a time is asked for other sources' counts, because all would send the same.
		ask, l.handover = Ask{Since: p.have, Known: l.known()}, l.now+askTimeout
	case !p.synced || p.lost > p.have:
		ask = Ask{Since: p.have}
	default:
		return nil
	}
	l.asks++
	ask.ID = l.asks
	p.ask, p.asked = &ask, l.now
	return p.ask
}

// checkSynced closes the channel of [Ledger.Synced] if it is time. A handover leaves out the peers that report directly,
// so their own counts must have arrived too.
func (l *Ledger) checkSynced() {
	if l.isSynced || l.now < l.syncsAt {
		return
	}
	for _, p := range l.peers {
		if p.alive(l.now) && p.ask != nil && !p.synced {
			return
		}
	}
	l.isSynced = true
	close(l.synced)
}

func (l *Ledger) countPresent() (n int) {
	for _, p := range l.peers {
		if p.isPresent(l.now) {
			n++
		}
	}
	return n
}

// known returns the value for Ask.Known. Sources that report to this ledger directly get the highest
// possible total, so that no peer sends their counts as well.
func (l *Ledger) known() map[uint64]int64 {
	known := map[uint64]int64{l.self: MaxCount}
	for k, total := range l.totals {
		if k.day == l.today && k.source != l.self {
			known[k.source] = total
		}
	}
	for source, p := range l.peers {
		if _, ok := known[source]; p.alive(l.now) && (ok || len(known) < maxSources) {
			known[source] = MaxCount
		}
	}
	return known
}

// answer returns one page of the counts that a peer has asked for, in the order of their keys.
func (l *Ledger) answer(now time.Time, ask *Ask) *Message {
	l.lock(now)
	seq, others := l.outbox.seq, map[uint64]bool{}
	for k, total := range l.totals {
		if len(ask.Known) > 0 && k.day == l.today && k.source != l.self && total > ask.Known[k.source] {
			others[k.source] = true
		}
	}
	l.mu.Unlock()
	page := pageBuilder{ask: ask, others: others}
	upToDate := len(others) == 0 && ask.Since > 0 && ask.Since >= seq
	for i := shardOf(ask.From); i < shards && page.next == 0 && !upToDate; i++ {
		l.lock(now)
		page.add(l, &l.accounts[i])
		l.mu.Unlock()
	}
	l.lock(now)
	defer l.mu.Unlock()
	m := l.message(now)
	m.Seq, m.Entries, m.Page = seq, page.entries, &Page{ID: ask.ID, Next: page.next}
	return &m
}

// pageBuilder collects the entries of one page.
type pageBuilder struct {
	ask     *Ask
	others  map[uint64]bool // other sources whose daily counts are wanted
	entries []Entry
	size    int
	next    uint64 // the first key that did not fit
}

// add appends the wanted entries of a shard until the page is full.
func (b *pageBuilder) add(l *Ledger, s *shard) {
	found := map[uint64][]Entry{}
	for key, a := range s.byKey {
		if key < b.ask.From {
			continue
		}
		for _, c := range a.counters {
			switch {
			case c.source == l.self && (b.ask.Since == 0 || c.seq > b.ask.Since):
				found[key] = append(found[key], l.entry(c, math.MaxUint64))
			case c.source != l.self && b.others[c.source] && c.day >= l.today && c.dayTokens > 0:
				found[key] = append(found[key], c.daily())
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		for i := range found[key] {
			b.size += found[key][i].size()
		}
		if b.size > streamBytes && len(b.entries) > 0 {
			b.next = key
			return
		}
		b.entries = append(b.entries, found[key]...)
	}
}

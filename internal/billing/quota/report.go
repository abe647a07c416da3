package quota

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Tick is how often the owner of a ledger should call [Ledger.Due].
const Tick = 100 * time.Millisecond

const (
	// reportEvery is the time between reports. While a key has used half of a per-minute limit or of
	// its streams, its changes are reported at the next Tick instead.
	reportEvery millis = 500

	// silentAfter is how long a peer may be silent before its requests in progress are presumed to
	// have ended. It equals ten lost reports in a row.
	silentAfter = 5 * second

	// idleReportEvery is the time between reports once this process has had no requests for a minute. They let a peer
	// that was cut off notice what it has missed.
	idleReportEvery = 10 * second

	// greetFor is how long a new ledger asks its peers for a report, so that it need not wait for their next one.
	greetFor = 5 * second

	// A report is split into at most maxPackets messages of packetBytes, which fit in a UDP packet with
	// their signature. A larger report uses at most maxStreams messages of streamBytes, which are sent
	// over TCP, and the remaining changes wait for the next report. That bounds the traffic to each peer.
	packetBytes, maxPackets = 800, 16
	streamBytes, maxStreams = 56 << 10, 2

	// maxSkew is the largest accepted difference between a message's time and the receiver's. Peers
	// are remembered for longer than that, so a replayed message is always recognized.
	maxSkew = time.Hour

	// maxPeers bounds the number of sources that a ledger tracks.
	maxPeers = 8192
)

// Message is what ledgers send each other. With neither Ask nor Page, it is a report.
// A report without entries only shows that the sender is alive.
type Message struct {
	// Boot is the value that the sender passed to [New].
	Boot uint64
	// Seq is the number of reports with entries that the sender has made, including this message.
	Seq uint64
	// Clock is the age of the sender's ledger in milliseconds. Receivers compute the age of slots from
	// it, so the per-minute limits do not depend on synchronized clocks.
	Clock int64
	// Sent is the sender's wall-clock time in Unix seconds.
	Sent    int64
	Entries []Entry
	Ask     *Ask
	Page    *Page
}

// Entry holds the counts of one key at one source.
type Entry struct {
	// Key is a hash of the key's ID.
	Key uint64
	// Source is zero for the sender's own counts. Otherwise it identifies the process that made the
	// counts, and only Day and DayTokens are set.
	Source uint64
	// DayTokens is the number of tokens used on Day, which counts UTC days since 1970.
	Day, DayTokens int64
	// Open is the number of requests in progress, and Reserved the tokens that they are expected to use.
	Open, Reserved int64
	// Ceiling is the most tokens that those requests can use.
	Ceiling int64
	// Slots holds the slots that the receiver may lack, oldest first.
	Slots []Slot
}

// size returns an upper bound on the bytes that package gossip/wire needs for the entry.
func (e *Entry) size() int {
	// field is the size of a number and its tag.
	field := func(n int64) int { return 1 + protowire.SizeVarint(uint64(n)) }
	size := 12 + field(e.Day) + field(e.DayTokens)
	if e.Source != 0 {
		return size + 9
	}
	size += field(e.Open) + field(e.Reserved) + field(e.Ceiling) + 3
	for _, s := range e.Slots {
		size += 1 + field(s.Requests) + field(s.Tokens)
	}
	return size
}

// outbox holds this process's counters that have changed since they were last reported.
type outbox struct {
	inUse  bool // Due or Report has been called; a standalone agent queues nothing
	queue  []*counter
	urgent bool   // a key in the queue is close to a limit
	large  bool   // the last report did not fit in packets
	sent   millis // time of the last report
	seq    uint64

	began     millis // when inUse was set
	open      int    // this process's requests in progress
	busyUntil millis // a minute after the last change
	heartbeat millis // when an idle ledger's next report is due
}

func (o *outbox) use(now millis) {
	if !o.inUse {
		o.inUse = true
		o.began = now
	}
}

// changed queues one of this process's counters for the next report.
func (l *Ledger) changed(c *counter, urgent bool) {
	c.updated = l.now
	o := &l.outbox
	o.urgent = o.urgent || urgent
	o.busyUntil = l.now + window
	if o.inUse && !c.queued && len(o.queue) < maxCounters {
		c.queued = true
		o.queue = append(o.queue, c)
	}
}

// Due reports whether it is time to call [Ledger.Report].
func (l *Ledger) Due(now time.Time) bool {
	l.lock(now)
	defer l.mu.Unlock()
	o := &l.outbox
	o.use(l.now)
	// Half a tick of slack keeps a timer that fires slightly early from delaying the report.
	return o.urgent && !o.large || l.now-o.sent >= reportEvery-Tick.Milliseconds()/2
}

// Report returns the messages that tell all peers what has changed. An idle ledger rarely returns one, and
// an empty one only greets its peers when it is new.
func (l *Ledger) Report(now time.Time) []Message {
	l.lock(now)
	defer l.mu.Unlock()
	o := &l.outbox
	o.use(l.now)
	o.urgent = false
	o.sent = l.now
	var entries []Entry
	total := 0
	for _, c := range o.queue {
		e := l.entry(c, c.unsent)
		if total += e.size(); total > maxStreams*streamBytes {
			break
		}
		entries = append(entries, e)
	}
	room, count := packetBytes, maxPackets
	if o.large = total > maxPackets*packetBytes/2; o.large { // half, because entries do not fill packets evenly
		room, count = streamBytes, maxStreams
	}
	var out []Message
	for len(entries) > 0 && len(out) < count {
		o.seq++
		n := 0
		for size := 0; n < len(entries) && (n == 0 || size+entries[n].size() <= room); n++ {
			size += entries[n].size()
			c := o.queue[n]
			c.queued, c.unsent, c.seq = false, 0, o.seq
		}
		m := l.message(now)
		m.Entries, entries = entries[:n:n], entries[n:]
		clear(o.queue[:n])
		o.queue = o.queue[n:]
		out = append(out, m)
	}
	isDue := o.open > 0 || l.now < o.busyUntil || l.now >= o.heartbeat
	if len(out) == 0 && l.stats.Counters > 0 && isDue {
		out = append(out, l.message(now))
	}
	if len(out) > 0 {
		o.heartbeat = l.now + idleReportEvery
	}
	if !l.isSynced && l.now-o.began < greetFor {
		greeting := l.message(now)
		greeting.Ask = new(Ask)
		out = append(out, greeting)
	}
	return out
}

func (l *Ledger) message(now time.Time) Message {
	return Message{Boot: l.boot, Seq: l.outbox.seq, Clock: l.now, Sent: now.Unix()}
}

// entry describes one of this process's counters, with the slots whose bits are set in slots.
func (l *Ledger) entry(c *counter, slots uint64) Entry {
	e := Entry{Key: c.account.key, Day: c.day, DayTokens: c.dayTokens, Open: c.open, Reserved: c.reserved, Ceiling: min(c.ceiling, MaxCount)}
	c.expire(l.now)
	for _, s := range c.slots {
		if slots&s.bit() != 0 {
			e.Slots = append(e.Slots, s)
		}
	}
	return e
}

// peer is another process from which messages have arrived directly.
type peer struct {
	clock millis // Clock of its newest message
	heard millis // local time at which that message arrived
	repair
}

func (p *peer) alive(now millis) bool { return now-p.heard <= silentAfter }

// isPresent is like alive, but allows for a peer that is idle.
func (p *peer) isPresent(now millis) bool { return now-p.heard <= idleReportEvery+silentAfter }

var errTooManyPeers = errors.New("too many agents have reported limit counts")

// Receive merges a message from the member with the given name, which the caller must have
// authenticated. If the result is not nil, the caller should send it to that member. Messages may be
// lost, repeated or reordered.
func (l *Ledger) Receive(now time.Time, from string, m *Message) (*Message, error) {
	if skew := time.Unix(m.Sent, 0).Sub(now).Abs(); skew > maxSkew {
		return nil, fmt.Errorf("the sender's clock differs from this machine's by %v, so its limit counts are ignored; synchronize the clocks", skew.Round(time.Second))
	}
	reply, answer, err := l.merge(now, sourceOf(from, m.Boot), m)
	if answer {
		return l.answer(now, m.Ask), nil
	}
	return reply, err
}

// merge applies a message. It returns the message to send back, if any, and whether m holds an Ask that
// has not been answered yet.
func (l *Ledger) merge(now time.Time, source uint64, m *Message) (reply *Message, answer bool, err error) {
	l.lock(now)
	defer l.mu.Unlock()
	if source == l.self {
		return nil, false, nil
	}
	p := l.peers[source]
	if p == nil {
		if len(l.peers) >= maxPeers {
			return nil, false, errTooManyPeers
		}
		p = &peer{clock: -1}
		l.peers[source] = p
	}
	if m.Clock > p.clock {
		if !p.isPresent(l.now) { // it may have missed reports
			l.outbox.heartbeat = l.now
		}
		p.clock, p.heard = m.Clock, l.now
	}
	if m.Ask != nil && m.Ask.ID == 0 && l.stats.Counters > 0 {
		return new(l.message(now)), false, nil
	}
	if m.Ask != nil {
		answer, p.answered = m.Ask.ID > p.answered, max(p.answered, m.Ask.ID)
		return nil, answer, nil
	}
	for i := range m.Entries {
		if e := &m.Entries[i]; e.Source != 0 {
			l.mergeDaily(e)
		} else if c := l.counter(e.Key, source); c != nil {
			c.peer = p
			l.mergeEntry(c, e, m)
		}
	}
	ask := l.nextAsk(p, m)
	l.checkSynced()
	if ask != nil {
		out := l.message(now)
		out.Ask = ask
		return &out, false, nil
	}
	return nil, false, nil
}

// mergeEntry merges an entry that came directly from its source.
func (l *Ledger) mergeEntry(c *counter, e *Entry, m *Message) {
	l.raiseDay(c, e.Day, e.DayTokens)
	for _, s := range e.Slots {
		c.raise(c.slot(s.At), s.Requests, s.Tokens)
	}
	c.expire(l.now)
	// Unlike the other counts, these can go down, so an old message must not replace a newer one.
	if m.Seq >= c.seq && c.sourceTime(l.now)-m.Clock < window {
		c.seq, c.open, c.reserved, c.updated = m.Seq, e.Open, e.Reserved, l.now
		c.ceiling = max(e.Ceiling, e.Reserved)
	}
}

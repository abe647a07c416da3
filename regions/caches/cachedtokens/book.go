package cachedtokens

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// maxEntries bounds the requests that wait for a reading, as when the pod's metrics have failed.
	maxEntries = 4096
	// maxKeys bounds the keys whose differences a book holds.
	maxKeys = 4096
	// maxAPIs bounds the paths that are known to report cached tokens.
	maxAPIs = 16
	// maxCredit bounds the correction in one quote.
	maxCredit = 1 << 30
)

// Estimator follows the requests of one model on one pod. The zero value estimates from the index alone, until
// [Book.Count] finds counters.
type Estimator struct {
	engine   Engine // the latest reading
	hasRead  bool
	read     uint64   // the number of that reading
	reporter []string // the paths on which responses have had cached tokens

	entries  []entry   // in the order in which they were sent
	first    Ticket    // one less than that of entries[0]
	readings []reading // that have not been settled
	carried  counts    // read, but perhaps of requests that have not been settled

	owed    map[sender.ID]int64 // hits less estimates
	lessons [kinds]lesson
	horizon horizon
}

// Prompt describes a request that is sent to the pod.
type Prompt struct {
	By   sender.ID
	Path string
	// Bytes is the prompt's size, and Blocks the number of its hashes. Match is what the pod was sent of it before.
	Bytes, Blocks int
	Match         prefix.Match
	// HasRivals reports that other tenants use the pod, whose text it may find in its cache.
	HasRivals bool
}

// size returns the prompt's size on the scale of its hashes, which leave out some punctuation.
func (p *Prompt) size() int {
	size := max(1, min(max(p.Bytes, prefix.Bytes(p.Blocks)), prefix.Bytes(p.Blocks+1)))
	if p.Blocks == 0 {
		return max(size, p.Bytes)
	}
	return size
}

// Own returns the quote for the part of a prompt that the index is sure of. Since a tenant's hashes are its own, that part does not
// depend on what others have sent.
func Own(p Prompt) Quote {
	size := p.size()
	share := int32(int64(min(p.Match.Whole.Bytes, size)) * whole / int64(size))
	return Quote{expected: share, most: share, place: whole, block: 1}
}

// Ticket identifies a request in its book. The zero value is a request that is not followed.
type Ticket uint64

// entry is a request whose hits have not been read yet.
type entry struct {
	by    sender.ID
	path  string
	kind  kind
	quote Quote

	hasRivals  bool // see [Prompt.HasRivals]
	isOpen     bool
	isExact    bool   // the engine reports its cached tokens
	endedAfter uint64 // the number of the last reading before its end
	input      int64  // 0 if it is unknown
	cached     int64  // as reported, or else the quote's base
}

// kind is a class of prompts whose hits differ from the index's match in the same way.
type kind uint8

const (
	unmatched kind = iota // only a chat template can be a hit
	partial
	repeated  // all hashes match, and the rest may too
	continued // the previous response may be cached too
	evicted   // the engine has since read more text than its cache is said to hold
	kinds
)

// Open adds a request. Unless the ticket is zero, the caller must call [Book.Close].
func (b *Estimator) Open(now time.Time, p Prompt) (Quote, Ticket) {
	if b.engine.IsOff {
		return Quote{}, 0
	}
	if len(b.entries) >= maxEntries {
		b.forgetRequests()
	}
	e := entry{by: p.By, path: p.Path, hasRivals: p.HasRivals, isOpen: true, isExact: slices.Contains(b.reporter, p.Path)}
	e.kind, e.quote = b.judge(now, &p)
	owed, isKnown := b.owed[p.By]
	switch {
	case e.isExact:
		e.quote.place = 0
	case !b.engine.countsHits(): // the index is all that there is
		e.quote.place = whole
	case e.kind == unmatched && (!isKnown || p.HasRivals): // a new tenant's cache lacks even the template
		e.quote.place = whole
	default:
		e.quote.place = b.lessons[e.kind].place()
		room := min(int64(p.Bytes/2), maxCredit) // more tokens than the prompt is likely to have
		e.quote.credit = min(max(owed, -room), room)
		b.owe(p.By, -e.quote.credit)
	}
	b.entries = append(b.entries, e)
	ticket := b.first + Ticket(len(b.entries))
	if e.quote.place == 0 && e.quote.credit == 0 {
		return Quote{}, ticket
	}
	return e.quote, ticket
}

// judge returns what the index alone says about a prompt.
func (b *Estimator) judge(now time.Time, p *Prompt) (kind, Quote) {
	hashed, size := prefix.Bytes(p.Blocks), p.size()
	// A match ends somewhere in the block that follows it.
	endOf := func(matched int) int { return min(nextEnd(matched), size) }
	share := func(bytes int) int32 { return int32(int64(min(bytes, size)) * whole / int64(size)) }

	matched := p.Match.Whole.Bytes
	kept := prefix.Within(b.horizon.maxAge(now), p.Match).Whole.Bytes
	q := Quote{most: share(endOf(matched)), block: int32(cmp.Or(b.engine.Block, 1))}
	if kept > 0 {
		q.expected = share((kept + endOf(kept)) / 2)
	}
	switch {
	case matched == 0:
		return unmatched, q
	case kept < matched:
		return evicted, q
	case matched >= hashed:
		return repeated, q
	case p.Match.Continues:
		q.most = whole
		return continued, q
	default:
		return partial, q
	}
}

// nextEnd returns the end of the block that follows the given number of bytes.
func nextEnd(bytes int) int {
	return prefix.Bytes(sort.Search(math.MaxUint8, func(n int) bool { return prefix.Bytes(n) > bytes }))
}

// Close records that a request has ended. input and cached are the counts in its response, or 0 if it was not served.
func (b *Estimator) Close(t Ticket, input, cached int64) {
	if t <= b.first {
		return
	}
	e := &b.entries[t-b.first-1]
	e.isOpen = false
	e.endedAfter = b.read
	e.input = input
	unused := e.quote.credit
	if cached > 0 {
		e.isExact = true
		e.cached = cached
		b.addReporter(e.path)
	} else {
		e.cached = e.quote.base(input)
		unused -= e.quote.Tokens(input) - e.cached
	}
	e.path = ""
	if unused != 0 {
		b.owe(e.by, unused)
	}
	for !b.hasRead && len(b.entries) > 0 && !b.entries[0].isOpen { // no reading will settle them
		b.entries = b.entries[1:]
		b.first++
	}
}

// ReportNone records, before [Book.Close], that a response gave its cached tokens as 0. Unless there are counters to contradict it,
// the engine is taken at its word from then on.
func (b *Estimator) ReportNone(t Ticket) {
	if t > b.first && !b.engine.countsHits() {
		b.addReporter(b.entries[t-b.first-1].path)
	}
}

func (b *Estimator) addReporter(path string) {
	if len(b.reporter) < maxAPIs && !slices.Contains(b.reporter, path) {
		b.reporter = append(b.reporter, strings.Clone(path)) // it may be part of a request's head
	}
}

func (b *Estimator) owe(to sender.ID, tokens int64) {
	if _, isKnown := b.owed[to]; !isKnown && (b.owed == nil || len(b.owed) >= maxKeys) {
		b.owed = map[sender.ID]int64{}
	}
	b.owed[to] += tokens
}

// forgetRequests leaves the estimates of the unsettled requests as they are.
func (b *Estimator) forgetRequests() {
	b.first += Ticket(len(b.entries))
	b.entries = slices.Delete(b.entries, 0, len(b.entries))
	b.readings = b.readings[:0]
	b.carried = counts{}
}

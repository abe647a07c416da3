// Package acme keeps the TXT records by which a certificate authority sees that who asks for a
// certificate holds the zone (RFC 8555 section 8.4). Whichever director is told of one, all of
// them answer with it before that is reported as done: the authority may ask any.
package acme

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// Label is the first of every name that has such records.
	Label = "_acme-challenge"
	// Lifetime is how long a record stays that nobody removes. Clients ask again for hours when
	// an authority is slow, but set the record anew each time; the authority reads it within
	// minutes.
	Lifetime = time.Hour
	// most records are those of thirty regions whose certificates of four names are renewed in one
	// hour. The longest ones fit a record of gossip.
	most = 150
	// longest is that of a name, and longer ones are no names.
	longest = 253
	// Wait is how long all other directors have to say that they know a change.
	Wait = 2 * time.Second
	// again is how often a change is said meanwhile: packets get lost, and directors on the other
	// side of the world need 300 ms to answer.
	again = 350 * time.Millisecond
)

// Record is one TXT record, or the word that it is gone. Of two about the same name and value
// the later holds. Times are in microseconds since 1970.
type Record struct {
	Name    string `json:"name"` // relative to the zone
	Value   string `json:"value"`
	At      int64  `json:"at"`
	Expires int64  `json:"expires"`
	Gone    bool   `json:"gone,omitempty"`
}

type key struct{ name, value string }

// said is what a director says: all records that it knows.
type said struct {
	Records []Record `json:"records"`
	// Asks is set if the others are to say what they know.
	Asks bool `json:"asks,omitempty"`
}

// Change adds or removes records of a name.
type Change struct {
	Name   string // relative to the zone
	Value  string // empty removes all of the name
	Remove bool
}

// value is the form of a digest of 32 octets in base64url (RFC 8555 section 8.4).
var value = regexp.MustCompile(`^[A-Za-z0-9_-]{43}$`)

// Check says why a change is not one that a certificate authority could want.
func (c Change) Check() error {
	switch {
	case c.Name != Label && !strings.HasPrefix(c.Name, Label+".") || len(c.Name) > longest:
		return fmt.Errorf("invalid challenge name %q: must be a DNS name that begins with %s", c.Name, Label)
	case c.Remove && c.Value == "", value.MatchString(c.Value):
		return nil
	}
	return errors.New("invalid challenge value: must be 43 characters of base64url")
}

// Options are what a book needs. All are required.
type Options struct {
	// Directors are the others that are alive.
	Directors func() []string
	// Publish says something to all of them.
	Publish func(payload []byte) error
	Now     func() time.Time
}

// Book is what a director knows. Its methods are safe for concurrent use.
type Book struct {
	opts Options

	mu      sync.Mutex
	records map[key]Record
	others  map[string][]Record // what each director said last
	heard   chan struct{}       // closed when one says something
}

// New makes an empty book.
func New(o Options) *Book {
	return &Book{opts: o, records: map[key]Record{}, others: map[string][]Record{}, heard: make(chan struct{})}
}

// Texts are the values of a name's records, sorted.
func (b *Book) Texts(name string) []string {
	now := b.opts.Now().UnixMicro()
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []string
	for _, r := range b.records {
		if r.Name == name && !r.Gone && r.Expires > now {
			out = append(out, r.Value)
		}
	}
	slices.Sort(out)
	return out
}

// All are the records that are there, sorted by name.
func (b *Book) All() []Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(b.allLocked(), func(r Record) bool { return r.Gone })
}

// Change makes changes, all or none, and returns when every other director has said that it knows
// them. An error after that they were made says who has not: the records are where they could be,
// and to repeat the change is right.
func (b *Book) Change(ctx context.Context, changes []Change) error {
	for _, c := range changes {
		if err := c.Check(); err != nil {
			return err
		}
	}
	if err := b.change(changes); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, Wait)
	defer cancel()
	ask := time.NewTicker(again)
	defer ask.Stop()
	for first := true; ; first = false {
		heard, missing := b.missing()
		if len(missing) == 0 {
			return nil
		}
		if first {
			if err := b.say(true); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("challenge record not yet acknowledged by %s", strings.Join(missing, ", "))
		case <-heard:
		case <-ask.C:
			if err := b.say(true); err != nil {
				return err
			}
		}
	}
}

// change makes changes in this book.
func (b *Book) change(changes []Change) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.allLocked() // forgets what has expired
	now, next := b.opts.Now(), maps.Clone(b.records)
	set := func(k key, gone bool) {
		at := max(now.UnixMicro(), next[k].At+1) // another director's clock may be ahead
		next[k] = Record{Name: k.name, Value: k.value, At: at, Expires: now.Add(Lifetime).UnixMicro(), Gone: gone}
	}
	for _, c := range changes {
		if !c.Remove {
			set(key{c.Name, c.Value}, false)
			continue
		}
		for k, r := range next {
			if k.name == c.Name && (c.Value == "" || c.Value == k.value) && !r.Gone {
				set(k, true)
			}
		}
	}
	if len(next) > most {
		return fmt.Errorf("too many ACME challenge records (%d); remove some or wait until they expire", len(b.records))
	}
	b.records = next
	return nil
}

// missing are the directors that have not said that they know all that this one does. Heard is
// closed when one says something.
func (b *Book) missing() (heard <-chan struct{}, out []string) {
	directors := b.opts.Directors()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range directors {
		known := map[key]int64{}
		for _, r := range b.others[d] {
			known[key{r.Name, r.Value}] = r.At
		}
		for k, r := range b.records {
			if known[k] < r.At {
				out = append(out, d)
				break
			}
		}
	}
	maps.DeleteFunc(b.others, func(name string, _ []Record) bool { return !slices.Contains(directors, name) })
	return b.heard, out
}

// Hear takes what another director says, and answers if it asks.
func (b *Book) Hear(director string, payload []byte) error {
	var s said
	if err := json.Unmarshal(payload, &s); err != nil {
		return fmt.Errorf("ACME challenge records: %w", err)
	}
	if len(s.Records) > most {
		return fmt.Errorf("received %d ACME challenge records, the limit is %d", len(s.Records), most)
	}
	for _, r := range s.Records {
		if err := (Change{Name: r.Name, Value: r.Value}).Check(); err != nil {
			return err
		}
	}
	b.mu.Lock()
	latest := b.opts.Now().Add(Lifetime + time.Hour).UnixMicro() // nobody's clock is further ahead
	for _, r := range s.Records {
		k := key{r.Name, r.Value}
		if old, known := b.records[k]; r.At > old.At && r.Expires <= latest && (known || len(b.records) < most) {
			b.records[k] = r
		}
	}
	b.others[director] = s.Records
	close(b.heard)
	b.heard = make(chan struct{})
	b.mu.Unlock()
	if s.Asks {
		return b.say(false)
	}
	return nil
}

// say tells the other directors all that this one knows.
func (b *Book) say(asks bool) error {
	b.mu.Lock()
	all := b.allLocked()
	b.mu.Unlock()
	payload, err := json.Marshal(said{all, asks})
	if err != nil {
		return fmt.Errorf("ACME challenge records: %w", err)
	}
	return b.opts.Publish(payload)
}

// allLocked are all records that matter, sorted. Others are forgotten.
func (b *Book) allLocked() []Record {
	now := b.opts.Now().UnixMicro()
	maps.DeleteFunc(b.records, func(_ key, r Record) bool { return r.Expires <= now })
	return slices.SortedFunc(maps.Values(b.records), func(x, y Record) int {
		return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Value, y.Value))
	})
}

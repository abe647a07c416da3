// Package acme stores ACME DNS-01 challenge records (RFC 8555 section 8.4). The certificate authority may query
// any director, so a change succeeds only once all directors have it.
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
	// Label is the first label of every challenge name.
	Label = "_acme-challenge"
	// Lifetime is how long a record is kept unless removed. Authorities read it within minutes, and clients that
	// retry set it again.
	Lifetime = time.Hour
	// maxRecords limits the stored challenge records. It is enough for thirty regions to each renew a certificate with
	// four names within an hour, and small enough for all records to fit in one gossip record.
	maxRecords    = 150
	maxNameLength = 253
	// Wait is the timeout for all peers to acknowledge a change.
	Wait = 2 * time.Second
	// resendInterval is the delay before resending an unacknowledged change, in case of packet loss.
	// It allows a distant peer 300 ms to respond.
	resendInterval = 350 * time.Millisecond
)

// Record is a TXT record or, if Gone is set, its tombstone. Of two records with the same name and value, the one
// with the later At wins. Times are Unix microseconds.
type Record struct {
	Name    string `json:"name"` // relative to the zone
	Value   string `json:"value"`
	At      int64  `json:"at"`
	Expires int64  `json:"expires"`
	Gone    bool   `json:"gone,omitempty"`
}

type key struct{ name, value string }

// syncMessage carries all of a director's records.
type syncMessage struct {
	Records []Record `json:"records"`
	// Asks requests that receivers reply with their own records.
	Asks bool `json:"asks,omitempty"`
}

// Change adds or removes records of a name.
type Change struct {
	Name   string // relative to the zone
	Value  string // with Remove, empty matches every value
	Remove bool
}

// value matches a base64url SHA-256 digest (RFC 8555 section 8.4).
var value = regexp.MustCompile(`^[A-Za-z0-9_-]{43}$`)

// Check validates the challenge name and value.
func (c Change) Check() error {
	switch {
	case c.Name != Label && !strings.HasPrefix(c.Name, Label+".") || len(c.Name) > maxNameLength:
		return fmt.Errorf("invalid challenge name %q: must be a DNS name that begins with %s", c.Name, Label)
	case c.Remove && c.Value == "", value.MatchString(c.Value):
		return nil
	}
	return errors.New("invalid challenge value: must be 43 characters of base64url")
}

// Options configures a [Book]. All fields are required.
type Options struct {
	// Directors returns the live peer directors.
	Directors func() []string
	// Publish sends a payload to all peer directors.
	Publish func(payload []byte) error
	Now     func() time.Time
}

// Book is a director's replica of the challenge records. It is safe for concurrent use.
type Book struct {
	opts Options

	mu      sync.Mutex
	records map[key]Record
	peers   map[string][]Record // each peer's latest records
	updated chan struct{}       // closed and replaced when a peer's message arrives
}

// New returns an empty Book.
func New(o Options) *Book {
	return &Book{opts: o, records: map[key]Record{}, peers: map[string][]Record{}, updated: make(chan struct{})}
}

// Texts returns the sorted TXT values of a name.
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

// All returns the live records, sorted by name.
func (b *Book) All() []Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(b.allLocked(), func(r Record) bool { return r.Gone })
}

// Change applies changes atomically and waits for every peer to acknowledge them. On timeout the error names the
// missing peers; the changes stay applied and the call is safe to retry.
func (b *Book) Change(ctx context.Context, changes []Change) error {
	for _, c := range changes {
		if err := c.Check(); err != nil {
			return err
		}
	}
	if err := b.applyLocal(changes); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, Wait)
	defer cancel()
	ask := time.NewTicker(resendInterval)
	defer ask.Stop()
	for due := true; ; {
		updated, missing := b.missing()
		if len(missing) == 0 {
			return nil
		}
		if due {
			if err := b.publish(true); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("challenge record not yet acknowledged by %s", strings.Join(missing, ", "))
		case <-updated:
			due = false
		case <-ask.C:
			due = true
		}
	}
}

func (b *Book) applyLocal(changes []Change) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.allLocked() // prunes expired records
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
	if len(next) > maxRecords {
		return fmt.Errorf("too many ACME challenge records: the change would make %d, the limit is %d; "+
			"remove some or wait until they expire", len(next), maxRecords)
	}
	b.records = next
	return nil
}

// missing returns the peers that have not acknowledged every local record, and a channel that is closed on the
// next peer message.
func (b *Book) missing() (updated <-chan struct{}, out []string) {
	directors := b.opts.Directors()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range directors {
		known := map[key]int64{}
		for _, r := range b.peers[d] {
			known[key{r.Name, r.Value}] = r.At
		}
		for k, r := range b.records {
			if known[k] < r.At {
				out = append(out, d)
				break
			}
		}
	}
	maps.DeleteFunc(b.peers, func(name string, _ []Record) bool { return !slices.Contains(directors, name) })
	return b.updated, out
}

// Hear merges the records in a peer's message, and sends the local records if the peer requested them.
func (b *Book) Hear(director string, payload []byte) error {
	var s syncMessage
	if err := json.Unmarshal(payload, &s); err != nil {
		return fmt.Errorf("decode ACME challenge records: %w", err)
	}
	if len(s.Records) > maxRecords {
		return fmt.Errorf("received %d ACME challenge records, the limit is %d", len(s.Records), maxRecords)
	}
	for _, r := range s.Records {
		if err := (Change{Name: r.Name, Value: r.Value}).Check(); err != nil {
			return err
		}
	}
	b.mu.Lock()
	latest := b.opts.Now().Add(Lifetime + time.Hour).UnixMicro() // allows an hour of clock skew
	for _, r := range s.Records {
		k := key{r.Name, r.Value}
		if old, known := b.records[k]; r.At > old.At && r.Expires <= latest && (known || len(b.records) < maxRecords) {
			b.records[k] = r
		}
	}
	b.peers[director] = s.Records
	close(b.updated)
	b.updated = make(chan struct{})
	b.mu.Unlock()
	if s.Asks {
		return b.publish(false)
	}
	return nil
}

// publish sends all records to the peers.
func (b *Book) publish(asks bool) error {
	b.mu.Lock()
	all := b.allLocked()
	b.mu.Unlock()
	payload, err := json.Marshal(syncMessage{all, asks})
	if err != nil {
		return fmt.Errorf("encode ACME challenge records: %w", err)
	}
	return b.opts.Publish(payload)
}

// allLocked prunes expired records and returns the rest, sorted, including tombstones.
func (b *Book) allLocked() []Record {
	now := b.opts.Now().UnixMicro()
	maps.DeleteFunc(b.records, func(_ key, r Record) bool { return r.Expires <= now })
	return slices.SortedFunc(maps.Values(b.records), func(x, y Record) int {
		return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Value, y.Value))
	})
}

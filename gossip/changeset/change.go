// Package changeset holds the changes that operators have made to a fleet's policy.
//
// A [Change] replaces or removes one whole record, such as a key or a route. A [Set] keeps, for each record, the changes
// that no other supersedes. Adding to a set is commutative and idempotent, so members that have received the same changes
// agree, whatever the order. A [Batch] is the signed form, and a [File] keeps a set across restarts.
//
// batch.go also limits what a job's credential may sign. [keyring.Weight] ranks concurrent changes to one key.
package changeset

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// maxName is the length in bytes of the longest model name.
const maxName = 255

// Change is one version of a record.
type Change struct {
	// Kind is key, grace, token, team, price, correction, route, model, name, policy, network or region.
	Kind string `json:"kind"`
	// Name is the key's ID, the network's prefix, or the name of the record.
	Name string `json:"name"`
	// Remove revokes a key or removes a route.
	Remove bool `json:"remove,omitempty"`
	// Record holds the settings. For a key it has a hash of the secret, never the secret.
	Record json.RawMessage `json:"record,omitempty"`
	// Held names the settings that a command has tightened, and that rhumb apply therefore does not loosen.
	Held []string `json:"held,omitempty"`
	// Copy marks the copy of a rule in a member's files. It applies only at a member whose files have never had the rule.
	Copy bool `json:"copy,omitempty"`
	// By is the operator who signed the change.
	By string    `json:"by"`
	At time.Time `json:"at"`
	// Version is a version vector, which tells a change that was made in view of another from a concurrent one.
	Version []Counter `json:"version"`
	// Generation rises with each removal, rotation or suspension. No change prevails over one of a higher generation.
	Generation int64 `json:"generation,omitempty"`
	// Basis, if set, is a hash of the versions that the change replaces. A member that holds others refuses its submission.
	Basis uint32 `json:"basis,omitempty"`
}

// Counter orders the changes to one record that were submitted through one member.
type Counter struct {
	Member string `json:"member"`
	Count  int64  `json:"count"`
}

// Follow makes c the successor of current, the changes that member holds for the same record. Counters are at least the
// time, so that a member that has lost its state does not issue a version twice.
//
// A removal prevails whatever the numbers in current. If their versions are too long to repeat, it starts a new one.
func (c *Change) Follow(current []Change, member string, now time.Time) {
	c.At, c.Version, c.Generation = now.UTC().Truncate(time.Microsecond), nil, 0
	c.Basis = 0
	for _, earlier := range current {
		c.Generation = max(c.Generation, earlier.Generation)
		for _, counter := range earlier.Version {
			c.raise(counter.Member, counter.Count)
		}
	}
	version, _ := json.Marshal(c.Version) // strings and numbers always marshal
	startsAnew := c.Remove && len(version) > maxBody/2
	if startsAnew || c.count(member) == math.MaxInt64 {
		member = c.unusedCounter(member)
	}
	if startsAnew {
		c.Version = nil
	}
	c.raise(member, max(c.count(member)+1, now.UnixMicro()))
	if c.Remove {
		c.addWeight(keyring.Removal)
		c.Generation = max(c.Generation, now.UnixMicro())
	}
}

// Replace is like [Change.Follow], but the member takes c only while it holds exactly current. c prevails over concurrent
// changes of less weight.
func (c *Change) Replace(current []Change, member string, now time.Time, weight int64) {
	c.Follow(current, member, now)
	c.addWeight(weight)
	if !c.Remove {
		c.Basis = basisOf(current)
	}
}

// SignableFrom returns c as a certificate that is valid from the given time can sign it. It keeps its version.
func (c *Change) SignableFrom(validFrom time.Time) Change {
	signable := *c
	if c.At.Before(validFrom) {
		signable.At = validFrom
	}
	return signable
}

func (c *Change) addWeight(weight int64) {
	c.Generation = min(c.Generation, math.MaxInt64-weight) + weight
}

// basisOf hashes the versions of some changes, in any order. It is never 0.
func basisOf(current []Change) uint32 {
	var sum uint64
	for _, c := range current {
		for _, counter := range c.Version {
			sum += xxhash.Sum64String(counter.Member + " " + strconv.FormatInt(counter.Count, 10))
		}
	}
	return uint32(sum>>32) | 1
}

// Merged returns c, which prevails, with whatever the concurrent changes withdraw.
func (c *Change) Merged(concurrent []Change) Change {
	merged := *c
	for _, other := range concurrent {
		switch {
		case c.Remove:
		case c.Kind == Key:
			merged.Record = keyring.MergeKeys(merged.Record, other.Record)
		case c.Kind == Grace:
			merged.Record = keyring.MergeGraces(merged.Record, other.Record)
		}
	}
	return merged
}

// unusedCounter returns a name for a member's counter that c's version lacks.
func (c *Change) unusedCounter(member string) string {
	for i := c.At.UnixMicro(); ; i++ {
		if name := fmt.Sprintf("%s@%d", member, i); c.count(name) == 0 {
			return name
		}
	}
}

func (c *Change) indexOf(member string) int {
	return slices.IndexFunc(c.Version, func(x Counter) bool { return x.Member == member })
}

func (c *Change) count(member string) int64 {
	if i := c.indexOf(member); i >= 0 {
		return c.Version[i].Count
	}
	return 0
}

func (c *Change) raise(member string, count int64) {
	if i := c.indexOf(member); i >= 0 {
		c.Version[i].Count = max(c.Version[i].Count, count)
	} else {
		c.Version = append(c.Version, Counter{member, count})
	}
}

// includes reports whether c's history has all of other's.
func (c *Change) includes(other *Change) bool {
	return c.Generation >= other.Generation &&
		!slices.ContainsFunc(other.Version, func(x Counter) bool { return x.Count > c.count(x.Member) })
}

// supersedes reports whether c was made in view of other.
func (c *Change) supersedes(other *Change) bool { return c.includes(other) && !other.includes(c) }

// displaces reports whether c may be submitted in place of other. A removal need not supersede it, but only prevail.
func (c *Change) displaces(other *Change) bool {
	if c.Remove {
		return c.Generation >= other.Generation && !other.includes(c)
	}
	return c.supersedes(other)
}

// compare orders concurrent changes, the prevailing one first. A removal prevails over every change that was not made
// in view of it or of a later removal. [keyring.Weight] ranks the others.
func (c *Change) compare(other *Change) int {
	removes := func(c *Change) int {
		if c.Remove {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(other.Generation, c.Generation), cmp.Compare(removes(other), removes(c)), other.At.Compare(c.At))
}

func (c *Change) validate() error {
	isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	switch {
	case c.Kind == "" || c.Name == "" || len(c.Kind) > maxName || len(c.Name) > maxName || strings.ContainsFunc(c.Kind+c.Name+c.By, isUnprintable):
		return fmt.Errorf("a change needs a kind and a name of 1 to %d printable bytes", maxName)
	case c.Remove != (len(c.Record) == 0):
		return errors.New("a change must either have a record or remove one")
	case len(c.Version) == 0:
		return errors.New("the change has no version")
	}
	for i, counter := range c.Version {
		if counter.Count <= 0 || c.indexOf(counter.Member) != i {
			return errors.New("the change's version must have one positive count for each member")
		}
	}
	return nil
}

// SetRecord stores every field of a struct that is set. Leaving out the others lets a release that lacks a field read
// the records that do not use it.
func (c *Change) SetRecord(record any) (err error) {
	c.Record, err = json.Marshal(withoutZeros(reflect.ValueOf(record)))
	return err
}

func withoutZeros(v reflect.Value) any {
	_, isJSON := v.Interface().(json.Marshaler)
	_, isText := v.Interface().(encoding.TextMarshaler)
	switch encodesItself := isJSON || isText; {
	case !encodesItself && v.Kind() == reflect.Struct:
		fields := map[string]any{}
		for field, value := range v.Fields() {
			if !value.IsZero() {
				name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
				fields[cmp.Or(name, field.Name)] = withoutZeros(value)
			}
		}
		return fields
	case !encodesItself && v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		items := make([]any, v.Len())
		for i := range items {
			items[i] = withoutZeros(v.Index(i))
		}
		return items
	default:
		return v.Interface()
	}
}

// ReadRecord decodes the record. It fails on a field that the struct lacks, since that may be a restriction.
func (c *Change) ReadRecord(into any) error {
	d := json.NewDecoder(bytes.NewReader(c.Record))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("this release cannot read the settings of the %s %q (%w); upgrade it", c.Kind, c.Name, err)
	}
	return nil
}

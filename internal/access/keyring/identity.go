package keyring

import (
	"encoding/binary"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Expired reports whether the key must be refused, because its expiry time has been reached or because it is disabled.
func (k *Key) Expired(now time.Time) bool {
	return k.Disabled || !k.Expires.IsZero() && !now.Before(k.Expires)
}

// Label returns the key's name in metrics, or "" for a nil key. See [LabelOf].
func (k *Key) Label() string {
	if k == nil {
		return ""
	}
	return LabelOf(k.ID)
}

// LabelOf returns the name in metrics of a key ID. The bearer of a JSON Web Token has an ID of the form
// ISSUER:SUBJECT. An issuer may have any number of subjects, so they all get the name "ISSUER:*".
func LabelOf(id string) string {
	if issuer, _, ok := strings.Cut(id, ":"); ok {
		return issuer + ":*"
	}
	return id
}

// Secret derives a secret for another purpose from the pepper. A nil Ring returns zeros.
func (r *Ring) Secret(purpose string) [HashSize]byte {
	if r == nil {
		return [HashSize]byte{}
	}
	return Hash(r.pepper, "rhumb secret: "+purpose) // no key's secret contains a space
}

// Digest returns a hash of the pepper and the keys, in any order, for comparing the rings of agents.
func (r *Ring) Digest() uint64 {
	if r == nil {
		return 0
	}
	d, secret := xxhash.New(), r.Secret("digest")
	_, _ = d.Write(secret[:]) // never fails
	for _, id := range slices.Sorted(maps.Keys(r.keys)) {
		_, _ = d.Write(binary.BigEndian.AppendUint64(nil, r.keys[id].Digest()))
	}
	return d.Sum64()
}

// With returns a Ring in which the given keys, which must be valid, replace those of the same ID. A nil key removes
// one. A nil Ring stays nil.
func (r *Ring) With(changed map[string]*Key) *Ring {
	if r == nil || len(changed) == 0 {
		return r
	}
	next := &Ring{pepper: r.pepper, keys: maps.Clone(r.keys), imported: maps.Clone(r.imported)}
	next.sumOnce.Do(func() { next.sum = r.keysSum() })
	for id, k := range changed {
		if old := next.keys[id]; old != nil {
			next.sum -= old.Digest()
			delete(next.keys, id)
			next.imported.remove(old)
		}
		if k != nil {
			next.sum += k.Digest()
			next.keys[id] = k
			next.imported.add(k)
		}
	}
	return next
}

func (r *Ring) keysSum() uint64 {
	r.sumOnce.Do(func() {
		for _, k := range r.keys {
			r.sum += k.Digest()
		}
	})
	return r.sum
}

// Checksum serves the same purpose as [Ring.Digest], but [Ring.With] updates it without visiting every key.
func (r *Ring) Checksum() uint64 {
	if r == nil {
		return 0
	}
	secret := r.Secret("digest")
	return xxhash.Sum64(secret[:]) + r.keysSum()
}

// Digest returns a hash of the key's settings. It skips unset fields, so that a release that adds a
// field computes the same hash for the same keys file. Fields count by their stored names.
func (k *Key) Digest() uint64 {
	d := xxhash.New()
	for field, value := range reflect.ValueOf(*k).Fields() {
		if !value.IsZero() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			_, _ = d.WriteString(name)                       // never fails
			_ = json.NewEncoder(d).Encode(value.Interface()) // plain values always marshal
		}
	}
	return d.Sum64()
}

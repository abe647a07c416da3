// Package ring is the gossip keys that a member holds: which packets are encrypted
// with, when one may be used or dropped, and how one is handed to another member. It
// decides; who holds a ring does the rest.
//
// What an operator makes, spreads and takes away are secrets. The keys of AES-GCM
// are derived from them anew each day (see [Ring.Packet]), so that no key comes near
// the number of messages that it is good for, however old its secret is.
package ring

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// Size is that of a secret in bytes, and of a key of AES-256-GCM.
	Size = 32
	// Max is the most secrets that a member holds: the one in use, the one before and
	// the next are three, and each costs who decrypts three more tries.
	Max = 8
)

// Period is how long a packet key is used. AES-GCM with random nonces is good for
// 2³² messages under one key (NIST SP 800-38D section 8.3), and all members share it: at
// 50 packets a second each, 100 members are there after 10 days, and 1,000 after a day.
//
// Keys of a sender's own would need its name before its packet is decrypted, which
// memberlist's has not. Keys by the day need a clock that is right to a day, without
// which certificates don't work either, and nobody has to agree with anybody.
const Period = 24 * time.Hour

// ID names a secret where it must not be said: the start of a hash of it.
type ID uint32

// String is what logs, lists and commands call a key.
func (id ID) String() string { return fmt.Sprintf("%08x", uint32(id)) }

// ParseID reads what String gives.
func ParseID(s string) (ID, error) {
	n, err := strconv.ParseUint(s, 16, 32)
	if err != nil || len(s) != 8 {
		return 0, fmt.Errorf("invalid key ID %q: want 8 hexadecimal digits, as shown by rhumb gossip key list", s)
	}
	return ID(n), nil
}

// Secret is what all members share. Whatever prints it prints its ID.
type Secret [Size]byte

// New makes a secret.
func New() (s Secret) {
	_, _ = rand.Read(s[:]) // never fails
	return s
}

// derive gives a key for one use. It fails only for sizes that are not used here.
func (s Secret) derive(use string) []byte {
	b, err := hkdf.Key(sha256.New, s[:], nil, use, Size)
	if err != nil {
		panic(err)
	}
	return b
}

// ID names the secret.
func (s Secret) ID() ID { return ID(binary.BigEndian.Uint32(s.derive("rhumb gossip key id v1"))) }

// String is the ID.
func (s Secret) String() string { return s.ID().String() }

// GoString is the ID.
func (s Secret) GoString() string { return s.String() }

// LogValue is the ID.
func (s Secret) LogValue() slog.Value { return slog.StringValue(s.String()) }

// MarshalText is the ID, for whoever writes it as JSON.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Ring is the secrets that a member holds; the first is the one that it sends with.
// It is immutable.
type Ring []Secret

// Parse reads a key file: a secret a line, in base64.
func Parse(text string) (Ring, error) {
	var r Ring
	for i, line := range strings.Split(strings.TrimSpace(text), "\n") {
		b, err := base64.StdEncoding.DecodeString(strings.TrimSpace(line))
		if err != nil || len(b) != Size {
			return nil, fmt.Errorf("line %d must contain %d bytes of base64", i+1, Size)
		}
		r = append(r, Secret(b))
	}
	return r, r.Check()
}

// Text is the ring as a key file has it.
func (r Ring) Text() string {
	var out strings.Builder
	for _, s := range r {
		out.WriteString(base64.StdEncoding.EncodeToString(s[:]) + "\n")
	}
	return out.String()
}

// Check reports what makes a ring that can't be used.
func (r Ring) Check() error {
	if len(r) == 0 || len(r) > Max {
		return fmt.Errorf("%d gossip keys, want 1 to %d", len(r), Max)
	}
	for i, s := range r {
		if r.find(s.ID()) != i {
			return fmt.Errorf("gossip key %s is listed twice", s)
		}
	}
	return nil
}

// IDs names the secrets in their order.
func (r Ring) IDs() []ID {
	out := make([]ID, len(r))
	for i, s := range r {
		out[i] = s.ID()
	}
	return out
}

func (r Ring) find(id ID) int {
	return slices.IndexFunc(r, func(s Secret) bool { return s.ID() == id })
}

// Find gives a secret by its ID.
func (r Ring) Find(id ID) (Secret, bool) {
	if i := r.find(id); i >= 0 {
		return r[i], true
	}
	return Secret{}, false
}

// Add is the ring with a further secret, to receive with.
func (r Ring) Add(s Secret) (Ring, error) {
	out := append(slices.Clone(r), s)
	return out, out.Check()
}

// Use is the ring that sends with the secret of that ID, itself if it has none.
func (r Ring) Use(id ID) Ring {
	i := r.find(id)
	if i <= 0 {
		return r
	}
	return slices.Concat(Ring{r[i]}, r[:i], r[i+1:])
}

// Drop is the ring without some secrets. The last one stays: without any, a member
// would speak to nobody.
func (r Ring) Drop(gone []ID) Ring {
	out := slices.DeleteFunc(slices.Clone(r), func(s Secret) bool { return slices.Contains(gone, s.ID()) })
	if len(out) == 0 {
		return r[:min(1, len(r))]
	}
	return out
}

// Packet gives the keys of packets at a time, the one to send with first: each
// secret's of today, and of yesterday and tomorrow for those whose clocks differ, and
// for packets that were sent before midnight.
func (r Ring) Packet(now time.Time) [][]byte {
	today := now.Unix() / int64(Period/time.Second)
	var out [][]byte
	for _, s := range r {
		for _, day := range []int64{today, today - 1, today + 1} {
			out = append(out, s.derive("rhumb gossip packets v1 day "+strconv.FormatInt(day, 10)))
		}
	}
	return out
}

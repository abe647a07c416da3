// Package cookie makes and checks DNS server cookies, by which a client shows
// that it receives what is sent to its address (RFC 7873). They are those of RFC
// 9018, so that all servers with one secret accept each other's, whoever wrote
// them.
package cookie

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/dchest/siphash"
)

// Sizes in octets: of what a client chooses, and of what a server adds to it
// (RFC 9018 section 4).
const (
	ClientSize = 8
	ServerSize = 16
)

// The least and most octets of a server cookie, whoever made it (RFC 7873
// section 4).
const (
	minServer = 8
	maxServer = 32
)

// How long a server cookie is good, and by how much another server's clock may
// be ahead (RFC 9018 section 4.3).
const (
	lifetime = time.Hour
	ahead    = 5 * time.Minute
)

// Secret is what servers share that accept each other's cookies.
type Secret [16]byte

// MaxSecrets is how many are held at once: the one that makes cookies, and while
// it is being replaced another one, whose cookies are accepted (RFC 9018 section 5).
const MaxSecrets = 2

// Secrets are those in force: the first makes cookies, all check them.
type Secrets []Secret

// Parse reads secrets as other name servers write them in their files: 32
// hexadecimal digits a line, the one that makes cookies first. Empty lines and those
// that begin with # don't count. An error names the line and never its content.
func Parse(text string) (Secrets, error) {
	var all Secrets
	number := 0
	for line := range strings.Lines(text) {
		number++
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		var s Secret
		if n, err := hex.Decode(s[:], []byte(line[:min(len(line), 2*len(s))])); err != nil || n != len(s) || len(line) != 2*len(s) {
			return nil, fmt.Errorf("line %d: a cookie secret must be %d hexadecimal digits", number, 2*len(s))
		}
		all = append(all, s)
	}
	switch {
	case len(all) == 0:
		return nil, errors.New("no secret found; add a line of 32 hexadecimal digits")
	case len(all) > MaxSecrets:
		return nil, fmt.Errorf("found %d secrets; at most two are allowed, one to issue cookies and one to accept during rotation", len(all))
	}
	return all, nil
}

// Random returns a new secret, for a server that shares none.
func Random() Secrets {
	var s Secret
	_, _ = rand.Read(s[:]) // it never fails
	return Secrets{s}
}

// State is what a query's cookie says of its sender.
type State uint8

// What a cookie can say.
const (
	// None: the query has no cookie.
	None State = iota
	// Unproven: it has no server cookie, or one that is not ours or too old.
	Unproven
	// Proven: the sender got a reply at its address before.
	Proven
)

// Valid reports whether an option's data has a length that RFC 7873 section 5.2.2
// allows: a client cookie, with or without a server cookie.
func Valid(option []byte) bool {
	server := len(option) - ClientSize
	return server == 0 || (server >= minServer && server <= maxServer)
}

// Check looks at an option's data, of which [Valid] is true, from a client.
func (all Secrets) Check(option []byte, client netip.Addr, now time.Time) State {
	server := option[ClientSize:]
	if len(server) != ServerSize || server[0] != 1 {
		return Unproven
	}
	// The time wraps around in 2106, so that only differences count (RFC 1982).
	age := time.Duration(int32(uint32(now.Unix())-binary.BigEndian.Uint32(server[4:]))) * time.Second
	if age > lifetime || age < -ahead {
		return Unproven
	}
	state := Unproven
	for i := range all {
		sum := all[i].hash(option[:ClientSize+8], client)
		if subtle.ConstantTimeCompare(sum[:], server[8:]) == 1 {
			state = Proven
		}
	}
	return state
}

// Append appends the data of the option for a reply: the client's cookie, of
// which only the first [ClientSize] octets count, and a new server cookie. Each
// reply has a new one, which costs less than to know when a client needs it.
func (all Secrets) Append(to, option []byte, client netip.Addr, now time.Time) []byte {
	at := len(to)
	to = append(to, option[:ClientSize]...)
	to = append(to, 1, 0, 0, 0) // version and reserved octets
	to = binary.BigEndian.AppendUint32(to, uint32(now.Unix()))
	sum := all[0].hash(to[at:], client)
	return append(to, sum[:]...)
}

// hash is that of RFC 9018 section 4.4: of the client's cookie, version, reserved
// octets and time, which head has, and of the client's address.
func (s *Secret) hash(head []byte, client netip.Addr) (sum [8]byte) {
	var text [ClientSize + 8 + 16]byte
	size := copy(text[:], head)
	if client = client.Unmap(); client.Is4() {
		addr := client.As4()
		size += copy(text[size:], addr[:])
	} else {
		addr := client.As16()
		size += copy(text[size:], addr[:])
	}
	h := siphash.Hash(binary.LittleEndian.Uint64(s[:8]), binary.LittleEndian.Uint64(s[8:]), text[:size])
	binary.LittleEndian.PutUint64(sum[:], h)
	return sum
}

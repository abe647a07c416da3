// Package update reads signed updates of a zone (RFC 2136, RFC 8945), as clients send them that
// prove to a certificate authority that the zone is theirs. What they may change their receiver
// decides.
package update

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Key is one by which updates are signed.
type Key struct {
	Name      string // canonical
	algorithm string
	secret    string // base64
}

// algorithms are those that are taken. MD5 and SHA-1 are not needed by any client of today.
var algorithms = map[string]string{
	"hmac-sha224": dns.HmacSHA224, "hmac-sha256": dns.HmacSHA256, "hmac-sha384": dns.HmacSHA384, "hmac-sha512": dns.HmacSHA512,
}

// leastSecret is the least length of a secret: RFC 8945 section 6 wants that of the hash's output,
// of which SHA-224 has the shortest, and 128 bits are beyond guessing.
const leastSecret = 16

var (
	comment = regexp.MustCompile(`(?m)^\s*(//|#).*$`)
	clause  = regexp.MustCompile(`(?s)^\s*key\s+"?([^"\s{]+)"?\s*\{\s*algorithm\s+"?([A-Za-z0-9-]+)"?\s*;\s*secret\s+"?([A-Za-z0-9+/=]+)"?\s*;\s*\}\s*;`)
)

// ParseKeys reads keys as tsig-keygen writes them and nsupdate reads them. An error never quotes
// a secret.
func ParseKeys(text string) ([]Key, error) {
	var keys []Key
	rest := comment.ReplaceAllString(text, "")
	for strings.TrimSpace(rest) != "" {
		found := clause.FindStringSubmatch(rest)
		if found == nil {
			return nil, fmt.Errorf("syntax error after %d valid keys; expected the form: key \"name\" { algorithm hmac-sha256; secret \"…\"; };", len(keys))
		}
		name, algorithm := dns.CanonicalName(found[1]), algorithms[strings.ToLower(found[2])]
		secret, err := base64.StdEncoding.DecodeString(found[3])
		switch {
		case algorithm == "":
			return nil, fmt.Errorf("key %s: algorithm %s is not supported; use hmac-sha256", name, found[2])
		case err != nil || len(secret) < leastSecret:
			return nil, fmt.Errorf("key %s: secret must be at least %d octets, encoded in base64", name, leastSecret)
		}
		keys = append(keys, Key{name, algorithm, found[3]})
		rest = rest[len(found[0]):]
	}
	if len(keys) == 0 {
		return nil, errors.New("no key found; generate one with tsig-keygen")
	}
	return keys, nil
}

// Change is one that an update wants, of TXT records.
type Change struct {
	Name   string // canonical
	Value  string // empty with Remove: all of the name
	Remove bool
}

// Apply makes changes, all or none. [ErrRefused] is an error for those that are not allowed.
type Apply func(ctx context.Context, changes []Change) error

// ErrRefused is the error of changes that nobody may make.
var ErrRefused = errors.New("not allowed")

// Results of updates, for metrics.
const (
	Done     = "done"
	Refused  = "refused"  // not signed by a key that is known, or not allowed
	Failed   = "failed"   // to be sent again
	Unusable = "unusable" // not for this zone, or not understood
)

// Answer makes the changes of an update to a zone, and returns the signed reply with what has
// come of it. The reply is nil to what is not signed at all: that is refused as it would be
// without any keys.
func Answer(ctx context.Context, keys []Key, zone string, wire []byte, apply Apply) (reply []byte, result string, err error) {
	var m dns.Msg
	if err := m.Unpack(wire); err != nil {
		return nil, Refused, fmt.Errorf("update: %w", err)
	}
	key, fault, err := verify(&m, wire, keys)
	if err != nil {
		return refusal(&m, key, fault), Refused, err
	}
	rcode, result := dns.RcodeSuccess, Done
	changes, err := read(&m, zone, &rcode)
	if err == nil {
		err = apply(ctx, changes)
	}
	switch {
	case err == nil:
	case rcode != dns.RcodeSuccess:
		result = Unusable
	case errors.Is(err, ErrRefused):
		rcode, result = dns.RcodeRefused, Refused
	default:
		rcode, result = dns.RcodeServerFailure, Failed
	}
	out := new(dns.Msg)
	out.SetRcode(&m, rcode)
	out.SetTsig(key.Name, key.algorithm, fudge, time.Now().Unix())
	reply, _, signed := dns.TsigGenerate(out, key.secret, m.IsTsig().MAC, false)
	return reply, result, errors.Join(err, signed)
}

// Room is how many octets longer [Sign] makes a reply: the names of key and algorithm, the longest sum,
// and 26 octets of fixed form (RFC 8945 section 4.2). Keys have names of up to a hundred octets.
const Room = 203

// Sign returns the reply to a query, signed as the query is (RFC 8945 section 5.3). Who signed it
// by no key of these, or wrongly, gets to know that instead.
func Sign(keys []Key, query, reply []byte) []byte {
	var asked, m dns.Msg
	if asked.Unpack(query) != nil {
		return reply
	}
	key, fault, err := verify(&asked, query, keys)
	if err != nil {
		if refused := refusal(&asked, key, fault); refused != nil {
			return refused
		}
		return reply // to what has a signature, and not where one belongs
	}
	if m.Unpack(reply) != nil {
		return reply
	}
	m.Compress = true
	m.SetTsig(key.Name, key.algorithm, fudge, time.Now().Unix())
	signed, _, err := dns.TsigGenerate(&m, key.secret, asked.IsTsig().MAC, false)
	if err != nil {
		return reply
	}
	return signed
}

// fudge is by how many seconds clocks may differ (RFC 8945 section 10).
const fudge = 300

// verify finds the key that signed a message. With an error comes what TSIG calls it (RFC 8945
// section 3), zero if the message is not signed, and the key if it is known.
func verify(m *dns.Msg, wire []byte, keys []Key) (key *Key, fault uint16, err error) {
	t := m.IsTsig()
	if t == nil {
		return nil, 0, errors.New("update: message has no TSIG signature")
	}
	for i := range keys {
		k := &keys[i]
		if k.Name != dns.CanonicalName(t.Hdr.Name) || k.algorithm != dns.CanonicalName(t.Algorithm) {
			continue
		}
		switch err := dns.TsigVerify(slices.Clone(wire), k.secret, "", false); {
		case errors.Is(err, dns.ErrTime):
			return k, dns.RcodeBadTime, fmt.Errorf("update signed by key %s: %w", k.Name, err)
		case err != nil:
			return k, dns.RcodeBadSig, fmt.Errorf("update signed by key %s: %w", k.Name, err)
		}
		return k, 0, nil
	}
	return nil, dns.RcodeBadKey, errors.New("update: unknown TSIG key")
}

// refusal is the reply to who signed wrongly, and says how. It is signed only if the fault is the
// time, which it tells (RFC 8945 sections 5.2 and 5.3.2), and no longer than the question. It is
// nil if nobody signed.
func refusal(m *dns.Msg, key *Key, fault uint16) []byte {
	t := m.IsTsig()
	if t == nil {
		return nil
	}
	now := time.Now().Unix()
	out := new(dns.Msg)
	out.SetRcode(m, dns.RcodeNotAuth)
	out.SetTsig(t.Hdr.Name, t.Algorithm, fudge, now)
	said := out.IsTsig()
	said.Error = fault
	if fault != dns.RcodeBadTime {
		// Not by the library, which leaves the time out: clients would blame their clock.
		reply, err := out.Pack()
		if err != nil {
			return nil
		}
		return reply
	}
	said.TimeSigned, said.OtherLen, said.OtherData = t.TimeSigned, 6, fmt.Sprintf("%012x", now)
	reply, _, err := dns.TsigGenerate(out, key.secret, t.MAC, false)
	if err != nil {
		return nil
	}
	return reply
}

// read takes the changes out of an update, or sets the rcode that says what is wrong with it.
func read(m *dns.Msg, zone string, rcode *int) ([]Change, error) {
	if len(m.Question) != 1 || m.Question[0].Qtype != dns.TypeSOA || m.Question[0].Qclass != dns.ClassINET {
		*rcode = dns.RcodeFormatError
		return nil, errors.New("update: zone section must contain exactly one IN SOA entry")
	}
	if dns.CanonicalName(m.Question[0].Name) != zone {
		*rcode = dns.RcodeNotAuth
		return nil, fmt.Errorf("update: not authoritative for zone %s", m.Question[0].Name)
	}
	if len(m.Answer) > 0 {
		*rcode = dns.RcodeNotImplemented
		return nil, errors.New("update: prerequisites are not supported")
	}
	var changes []Change
	for _, rr := range m.Ns {
		h := rr.Header()
		c := Change{Name: dns.CanonicalName(h.Name), Remove: h.Class != dns.ClassINET}
		if !dns.IsSubDomain(zone, c.Name) {
			*rcode = dns.RcodeNotZone
			return nil, fmt.Errorf("update: %s is outside of the zone", c.Name)
		}
		txt, isTXT := rr.(*dns.TXT)
		switch {
		case isTXT && (h.Class == dns.ClassINET || h.Class == dns.ClassNONE) && len(txt.Txt) > 0:
			c.Value = strings.Join(txt.Txt, "")
		case h.Class == dns.ClassANY && (h.Rrtype == dns.TypeANY || h.Rrtype == dns.TypeTXT) && h.Rdlength == 0:
		default:
			return nil, fmt.Errorf("update of %s %s: %w", c.Name, dns.Type(h.Rrtype), ErrRefused)
		}
		changes = append(changes, c)
	}
	return changes, nil
}

// Package update authenticates and parses dynamic updates (RFC 2136, RFC 8945), as sent by ACME
// clients for DNS-01 challenges. The caller decides which changes are allowed.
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

// Key is a TSIG key.
type Key struct {
	Name      string // canonical
	algorithm string
	secret    string // base64
}

// algorithms lists the supported TSIG algorithms. No current client needs MD5 or SHA-1.
var algorithms = map[string]string{
	"hmac-sha224": dns.HmacSHA224, "hmac-sha256": dns.HmacSHA256, "hmac-sha384": dns.HmacSHA384, "hmac-sha512": dns.HmacSHA512,
}

// minSecretSize is the minimum secret length in octets. RFC 8945 section 6 recommends the hash's
// output size, but 128 bits already resist guessing.
const minSecretSize = 16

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
		case err != nil || len(secret) < minSecretSize:
			return nil, fmt.Errorf("key %s: secret must be at least %d octets, encoded in base64", name, minSecretSize)
		}
		keys = append(keys, Key{name, algorithm, found[3]})
		rest = rest[len(found[0]):]
	}
	if len(keys) == 0 {
		return nil, errors.New("no key found")
	}
	return keys, nil
}

// Change adds or removes a TXT record.
type Change struct {
	Name   string // canonical
	Value  string // if empty, Remove deletes all TXT records of Name
	Remove bool
}

// Apply applies changes atomically. It returns [ErrRefused] if they are not allowed.
type Apply func(ctx context.Context, changes []Change) error

// ErrRefused indicates that a change is not allowed.
var ErrRefused = errors.New("not allowed")

// Results of updates, for metrics.
const (
	Done     = "done"
	Refused  = "refused"  // not signed by a known key, or not allowed
	Failed   = "failed"   // the client should retry
	Unusable = "unusable" // for another zone, malformed or unsupported
)

// Answer authenticates and applies an update, and returns the reply and a result label. The reply
// is nil for an unsigned or unparsable message, which the caller refuses as if updates were
// disabled.
func Answer(ctx context.Context, keys []Key, zone string, wire []byte, apply Apply) (reply []byte, result string, err error) {
	var m dns.Msg
	if err := m.Unpack(wire); err != nil {
		return nil, Refused, fmt.Errorf("parse update: %w", err)
	}
	key, fault, err := verify(&m, wire, keys)
	if err != nil {
		return refusal(&m, key, fault), Refused, err
	}
	result = Done
	changes, rcode, err := parseChanges(&m, zone)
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

// Room is the maximum number of octets that [Sign] adds to a reply: a key name of up to 100 octets,
// the algorithm name, the longest MAC and 26 fixed octets (RFC 8945 section 4.2).
const Room = 203

// Sign signs reply with the key that signed query (RFC 8945 section 5.3). If the key is unknown or
// the signature is invalid, it returns a TSIG error reply instead.
func Sign(keys []Key, query, reply []byte) []byte {
	var request, m dns.Msg
	if request.Unpack(query) != nil {
		return reply
	}
	key, fault, err := verify(&request, query, keys)
	if err != nil {
		if refused := refusal(&request, key, fault); refused != nil {
			return refused
		}
		return reply // the query's TSIG record is misplaced
	}
	if m.Unpack(reply) != nil {
		return reply
	}
	m.Compress = true
	m.SetTsig(key.Name, key.algorithm, fudge, time.Now().Unix())
	signed, _, err := dns.TsigGenerate(&m, key.secret, request.IsTsig().MAC, false)
	if err != nil {
		return reply
	}
	return signed
}

// fudge is the tolerated clock skew in seconds (RFC 8945 section 10).
const fudge = 300

// verify checks a message's signature and returns its key, if known. On failure it also returns the
// TSIG error code (RFC 8945 section 3), which is zero for an unsigned message.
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

// refusal builds the TSIG error reply, or returns nil if m is unsigned. Only BADTIME replies are
// signed, and they include the server's time (RFC 8945 sections 5.2 and 5.3.2). The others are no
// longer than the request.
func refusal(m *dns.Msg, key *Key, fault uint16) []byte {
	t := m.IsTsig()
	if t == nil {
		return nil
	}
	now := time.Now().Unix()
	out := new(dns.Msg)
	out.SetRcode(m, dns.RcodeNotAuth)
	out.SetTsig(t.Hdr.Name, t.Algorithm, fudge, now)
	tsig := out.IsTsig()
	tsig.Error = fault
	if fault != dns.RcodeBadTime {
		// Pack the reply directly. TsigGenerate would leave out the time of signing, and clients would
		// then report clock skew instead of the real error.
		reply, _ := out.Pack() // nil after an error
		return reply
	}
	tsig.TimeSigned, tsig.OtherLen, tsig.OtherData = t.TimeSigned, 6, fmt.Sprintf("%012x", now)
	reply, _, _ := dns.TsigGenerate(out, key.secret, t.MAC, false) // nil after an error
	return reply
}

// parseChanges extracts the changes from an update. rcode is not 0 if the update is invalid.
func parseChanges(m *dns.Msg, zone string) (changes []Change, rcode int, err error) {
	if len(m.Question) != 1 || m.Question[0].Qtype != dns.TypeSOA || m.Question[0].Qclass != dns.ClassINET {
		return nil, dns.RcodeFormatError, errors.New("update: zone section must contain exactly one IN SOA entry")
	}
	if dns.CanonicalName(m.Question[0].Name) != zone {
		return nil, dns.RcodeNotAuth, fmt.Errorf("update: not authoritative for zone %s", m.Question[0].Name)
	}
	if len(m.Answer) > 0 {
		return nil, dns.RcodeNotImplemented, errors.New("update: prerequisites are not supported")
	}
	for _, rr := range m.Ns {
		h := rr.Header()
		c := Change{Name: dns.CanonicalName(h.Name), Remove: h.Class != dns.ClassINET}
		if !dns.IsSubDomain(zone, c.Name) {
			return nil, dns.RcodeNotZone, fmt.Errorf("update: %s is outside of the zone", c.Name)
		}
		txt, isTXT := rr.(*dns.TXT)
		switch {
		case isTXT && (h.Class == dns.ClassINET || h.Class == dns.ClassNONE) && len(txt.Txt) > 0:
			c.Value = strings.Join(txt.Txt, "")
		case h.Class == dns.ClassANY && (h.Rrtype == dns.TypeANY || h.Rrtype == dns.TypeTXT) && h.Rdlength == 0:
		default:
			return nil, 0, fmt.Errorf("update of %s %s: %w", c.Name, dns.Type(h.Rrtype), ErrRefused)
		}
		changes = append(changes, c)
	}
	return changes, 0, nil
}

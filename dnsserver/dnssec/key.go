package dnssec

import (
	"bufio"
	"bytes"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Key is a DNSSEC key pair and its schedule.
type Key struct {
	DNSKEY *dns.DNSKEY
	Times  Times
	signer crypto.Signer
}

// Times is a key's schedule, with the field names of BIND key files and dnssec-settime(8). A zero
// time means unset.
type Times struct {
	Created time.Time
	// Publish is when the key enters the DNSKEY set. It stays there until Delete.
	Publish time.Time
	// Activate and Inactive bound the period in which the key signs.
	Activate, Inactive time.Time
	Delete             time.Time
	// SyncPublish and SyncDelete bound the period in which CDS and CDNSKEY records are published
	// for the key. By default they are published while it is active and has propagated to all
	// resolvers.
	SyncPublish, SyncDelete time.Time
}

// timeLayout is the time format of key files, in UTC.
const timeLayout = "20060102150405"

// field is a named timestamp in a key file.
type field struct {
	name string
	at   *time.Time
}

// fields returns the timestamps in key file order.
func (t *Times) fields() []field {
	return []field{
		{"Created", &t.Created}, {"Publish", &t.Publish}, {"Activate", &t.Activate}, {"Inactive", &t.Inactive},
		{"Delete", &t.Delete}, {"SyncPublish", &t.SyncPublish}, {"SyncDelete", &t.SyncDelete},
	}
}

// during reports whether now is in [from, until). A zero until means no end.
func during(now, from, until time.Time) bool {
	return !now.Before(from) && (until.IsZero() || now.Before(until))
}

// scheduled reports whether the key will ever be used, which normally requires a Publish or Activate
// time. A key without a Created time needs neither. BIND always writes Created, so such a key must come
// from a tool that writes no schedule at all, and it is used right away.
func (t *Times) scheduled() bool {
	return t.Created.IsZero() || !t.Publish.IsZero() || !t.Activate.IsZero()
}

// publishTime returns when the key is first published, or the zero time if it always has been.
func (t *Times) publishTime() time.Time {
	if t.Publish.IsZero() {
		return t.Activate
	}
	return t.Publish
}

func (k *Key) published(now time.Time) bool {
	return k.Times.scheduled() && during(now, k.Times.publishTime(), k.Times.Delete)
}

// propagationDelay is how long a published key takes to reach all resolvers: one hour to distribute its
// file and one for cached DNSKEY sets to expire.
const propagationDelay = 2 * time.Hour

func (k *Key) propagated(now time.Time) bool {
	at := k.Times.publishTime()
	return at.IsZero() || !now.Before(at.Add(propagationDelay))
}

func (k *Key) active(now time.Time) bool {
	return k.published(now) && (k.Times.Created.IsZero() || !k.Times.Activate.IsZero()) && during(now, k.Times.Activate, k.Times.Inactive)
}

// needsDS reports whether the parent should have a DS record for the key.
func (k *Key) needsDS(now time.Time) bool {
	switch {
	case !k.isKSK():
		return false
	case k.Times.SyncPublish.IsZero():
		return k.active(now) && k.propagated(now) && during(now, time.Time{}, k.Times.SyncDelete)
	}
	return k.published(now) && during(now, k.Times.SyncPublish, k.Times.SyncDelete)
}

// isKSK reports whether the key is a key-signing key: a secure entry point (RFC 4034 section 2.1.1)
// that a DS record can refer to.
func (k *Key) isKSK() bool { return k.DNSKEY.Flags&dns.SEP != 0 }

// Name returns the key's BIND file name without an extension.
func (k *Key) Name() string {
	return fmt.Sprintf("K%s+%03d+%05d", k.DNSKEY.Hdr.Name, k.DNSKEY.Algorithm, k.DNSKEY.KeyTag())
}

// DS returns the key's SHA-256 DS record (RFC 8624 section 3.3). Its TTL is one hour, which limits
// how long a mistake stays cached.
func (k *Key) DS() *dns.DS {
	ds := k.DNSKEY.ToDS(dns.SHA256)
	ds.Hdr.Ttl = 3600
	return ds
}

// Algorithms maps dnssec-keygen(8) names to the supported algorithms. Both sign quickly, have short
// signatures and are recommended by RFC 8624 section 3.1.
var Algorithms = map[string]uint8{"ecdsap256sha256": dns.ECDSAP256SHA256, "ed25519": dns.ED25519}

// plain matches zone names that are safe to use in file names.
var plain = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

// Generate creates a key. If ksk is set it is a key-signing key, which signs the DNSKEY set and,
// in the absence of a zone-signing key, all other records.
func Generate(zone string, algorithm uint8, ksk bool, times Times) (*Key, error) {
	if _, ok := dns.IsDomainName(zone); !ok || !plain.MatchString(zone) {
		return nil, fmt.Errorf("%q is not a valid zone name; use a domain such as inference.example.com", zone)
	}
	flags := uint16(dns.ZONE)
	if ksk {
		flags |= dns.SEP
	}
	k := &Key{Times: times, DNSKEY: &dns.DNSKEY{
		Hdr:   dns.RR_Header{Name: dns.CanonicalName(zone), Rrtype: dns.TypeDNSKEY, Class: dns.ClassINET},
		Flags: flags, Protocol: 3, Algorithm: algorithm,
	}}
	const bits = 256 // key size of both algorithms
	private, err := k.DNSKEY.Generate(bits)
	if err != nil {
		return nil, fmt.Errorf("generate a key for %s: %w", zone, err)
	}
	k.signer = private.(crypto.Signer)
	return k, nil
}

// Texts returns the contents of the .key and .private files.
func (k *Key) Texts() (public, private []byte) {
	var times strings.Builder
	for _, f := range k.Times.fields() {
		if !f.at.IsZero() {
			fmt.Fprintf(&times, "%s: %s\n", f.name, f.at.UTC().Format(timeLayout))
		}
	}
	comments := "; " + strings.ReplaceAll(strings.TrimSpace(times.String()), "\n", "\n; ")
	return []byte(comments + "\n" + k.DNSKEY.String() + "\n"), []byte(k.DNSKEY.PrivateKeyString(k.signer) + times.String())
}

// Parse reads a key from its two files.
func Parse(public, private []byte) (*Key, error) {
	parser := dns.NewZoneParser(bytes.NewReader(public), ".", "")
	parser.SetDefaultTTL(0)
	rr, ok := parser.Next()
	record, isKey := rr.(*dns.DNSKEY)
	if err := parser.Err(); err != nil || !ok || !isKey {
		return nil, errors.Join(errors.New("the .key file contains no DNSKEY record"), err)
	}
	record.Hdr.Name = dns.CanonicalName(record.Hdr.Name)
	k := &Key{DNSKEY: record}
	switch {
	case record.Algorithm != dns.ECDSAP256SHA256 && record.Algorithm != dns.ED25519:
		return nil, fmt.Errorf("algorithm %s is not supported; use ECDSAP256SHA256 or ED25519", dns.AlgorithmToString[record.Algorithm])
	case record.Flags&^dns.SEP != dns.ZONE || record.Protocol != 3:
		return nil, fmt.Errorf("key flags are %d and its protocol is %d; a zone key must have flags 256 or 257 and protocol 3", record.Flags, record.Protocol)
	}
	secret, err := record.NewPrivateKey(string(private))
	if err != nil {
		return nil, errors.New("the .private file contains no private key in BIND format") // the library's error may quote the secret
	}
	k.signer, ok = secret.(crypto.Signer)
	if !ok || !k.pairMatches() {
		return nil, errors.New("the .private file does not match the .key file")
	}
	return k, k.Times.parse(private)
}

// pairMatches reports whether the private key is present and matches the DNSKEY record. The DNS library
// checks neither.
func (k *Key) pairMatches() bool {
	if private, ok := k.signer.(ed25519.PrivateKey); ok && len(private) != ed25519.PrivateKeySize {
		return false
	}
	set := []dns.RR{k.DNSKEY}
	sig := k.signature()
	return sig.Sign(k.signer, set) == nil && sig.Verify(k.DNSKEY, set) == nil
}

// signature returns an unsigned RRSIG that identifies the key.
func (k *Key) signature() *dns.RRSIG {
	return &dns.RRSIG{KeyTag: k.DNSKEY.KeyTag(), SignerName: k.DNSKEY.Hdr.Name, Algorithm: k.DNSKEY.Algorithm}
}

// parse reads the times from a .private file.
func (t *Times) parse(private []byte) error {
	lines := bufio.NewScanner(bytes.NewReader(private))
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), ":")
		if name == "Revoke" {
			return errors.New("the Revoke time is for trust anchors (RFC 5011) and is not supported; set Inactive and Delete instead")
		}
		for _, f := range t.fields() {
			if f.name != name {
				continue
			}
			at, err := time.Parse(timeLayout, strings.TrimSpace(value))
			if err != nil {
				return fmt.Errorf("time %s must have the format %s: %w", name, timeLayout, err)
			}
			*f.at = at
		}
	}
	return lines.Err()
}

// Load reads a zone's K<zone>.+<algorithm>+<tag>.private files and the matching .key files from
// dir. It ignores files of other zones. readFile can limit the size of a file or convert its encoding.
func Load(dir, zone string, readFile func(path string) ([]byte, error)) ([]*Key, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var keys []*Key
	for _, entry := range entries {
		base, isKey := strings.CutSuffix(entry.Name(), ".private")
		if !isKey || !strings.HasPrefix(strings.ToLower(base), "k"+dns.CanonicalName(zone)+"+") {
			continue
		}
		k, err := readKey(filepath.Join(dir, base), readFile)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Join(dir, entry.Name()), err)
		}
		if k.DNSKEY.Hdr.Name != dns.CanonicalName(zone) {
			return nil, fmt.Errorf("%s: key belongs to another zone, %s", filepath.Join(dir, entry.Name()), k.DNSKEY.Hdr.Name)
		}
		keys = append(keys, k)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s has no key for %s; generate one with: rhumb keygen dnssec %s --out %s", dir, zone, zone, dir)
	}
	slices.SortFunc(keys, func(a, b *Key) int { return strings.Compare(a.Name(), b.Name()) })
	return keys, nil
}

// readKey reads the files base.key and base.private.
func readKey(base string, readFile func(path string) ([]byte, error)) (*Key, error) {
	public, err := readFile(base + ".key")
	if err != nil {
		return nil, err
	}
	private, err := readFile(base + ".private")
	if err != nil {
		return nil, err
	}
	return Parse(public, private)
}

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

// Key is a key of a zone: the DNSKEY record, what signs, and when it is used.
type Key struct {
	DNSKEY *dns.DNSKEY
	Times  Times
	signer crypto.Signer
}

// Times say when a key is used. Their names are those of BIND's key files and of
// dnssec-settime(8). A zero time is one that is not set.
type Times struct {
	Created time.Time
	// Publish is from when on the key is in the DNSKEY set, until Delete.
	Publish time.Time
	// Activate is from when on it signs, until Inactive.
	Activate, Inactive time.Time
	Delete             time.Time
	// SyncPublish is from when on the parent is asked for a DS record of the key, until
	// SyncDelete. Without them it is asked as long as the key signs and every resolver knows it.
	SyncPublish, SyncDelete time.Time
}

// stamp is how key files write a time, in UTC.
const stamp = "20060102150405"

// field is a time by its name in a key file.
type field struct {
	name string
	at   *time.Time
}

// fields are all of them, in the order in which files have them.
func (t *Times) fields() []field {
	return []field{
		{"Created", &t.Created}, {"Publish", &t.Publish}, {"Activate", &t.Activate}, {"Inactive", &t.Inactive},
		{"Delete", &t.Delete}, {"SyncPublish", &t.SyncPublish}, {"SyncDelete", &t.SyncDelete},
	}
}

// during reports whether now lies between two times, of which the latter may be unset.
func during(now, from, until time.Time) bool {
	return !now.Before(from) && (until.IsZero() || now.Before(until))
}

// scheduled reports whether a key is meant to be used at some time. One without any times
// comes from a tool that writes none, and is always used; BIND's has at least Created.
func (t *Times) scheduled() bool {
	return t.Created.IsZero() || !t.Publish.IsZero() || !t.Activate.IsZero()
}

// appears is when the key is first published, no time if it always was.
func (t *Times) appears() time.Time {
	if t.Publish.IsZero() {
		return t.Activate
	}
	return t.Publish
}

func (k *Key) published(now time.Time) bool {
	return k.Times.scheduled() && during(now, k.Times.appears(), k.Times.Delete)
}

// settling is how long after its publication a key is known everywhere: an hour for its file to
// reach all servers, and one in which resolvers keep a set of keys without it.
const settling = 2 * time.Hour

func (k *Key) settled(now time.Time) bool {
	at := k.Times.appears()
	return at.IsZero() || !now.Before(at.Add(settling))
}

func (k *Key) active(now time.Time) bool {
	return k.published(now) && (k.Times.Created.IsZero() || !k.Times.Activate.IsZero()) && during(now, k.Times.Activate, k.Times.Inactive)
}

// wanted reports whether the parent is to have a DS record of it.
func (k *Key) wanted(now time.Time) bool {
	switch {
	case !k.entry():
		return false
	case k.Times.SyncPublish.IsZero():
		return k.active(now) && k.settled(now) && during(now, time.Time{}, k.Times.SyncDelete)
	}
	return k.published(now) && during(now, k.Times.SyncPublish, k.Times.SyncDelete)
}

// entry reports whether the key is a secure entry point (RFC 4034 section 2.1.1): one whose
// digest the parent has.
func (k *Key) entry() bool { return k.DNSKEY.Flags&dns.SEP != 0 }

// Name is what BIND calls the key's files, without their endings.
func (k *Key) Name() string {
	return fmt.Sprintf("K%s+%03d+%05d", k.DNSKEY.Hdr.Name, k.DNSKEY.Algorithm, k.DNSKEY.KeyTag())
}

// DS is the record that the parent needs, by SHA-256 (RFC 8624 section 3.3). It may be kept for
// an hour, which is how long a mistake lasts.
func (k *Key) DS() *dns.DS {
	ds := k.DNSKEY.ToDS(dns.SHA256)
	ds.Hdr.Ttl = 3600
	return ds
}

// Algorithms are those that keys can have, by the names that dnssec-keygen(8) knows. Their
// signatures are short and quickly made, and RFC 8624 section 3.1 recommends both.
var Algorithms = map[string]uint8{"ecdsap256sha256": dns.ECDSAP256SHA256, "ed25519": dns.ED25519}

// plain is a name that can be a file's.
var plain = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

// Generate makes a new key. One that is a secure entry point signs the DNSKEY set, and all
// else too where no other key does.
func Generate(zone string, algorithm uint8, entry bool, times Times) (*Key, error) {
	if _, ok := dns.IsDomainName(zone); !ok || !plain.MatchString(zone) {
		return nil, fmt.Errorf("%q is not a valid zone name; use a domain such as inference.example.com", zone)
	}
	flags := uint16(dns.ZONE)
	if entry {
		flags |= dns.SEP
	}
	k := &Key{Times: times, DNSKEY: &dns.DNSKEY{
		Hdr:   dns.RR_Header{Name: dns.CanonicalName(zone), Rrtype: dns.TypeDNSKEY, Class: dns.ClassINET},
		Flags: flags, Protocol: 3, Algorithm: algorithm,
	}}
	const bits = 256 // of both algorithms
	private, err := k.DNSKEY.Generate(bits)
	if err != nil {
		return nil, fmt.Errorf("generate a key for %s: %w", zone, err)
	}
	k.signer = private.(crypto.Signer)
	return k, nil
}

// Texts are the contents of the key's two files, .key and .private.
func (k *Key) Texts() (public, private []byte) {
	var times strings.Builder
	for _, f := range k.Times.fields() {
		if !f.at.IsZero() {
			fmt.Fprintf(&times, "%s: %s\n", f.name, f.at.UTC().Format(stamp))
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
		return nil, fmt.Errorf("key flags are %d; a zone key must have flags 256 or 257 and protocol 3", record.Flags)
	}
	secret, err := record.NewPrivateKey(string(private))
	if err != nil {
		return nil, errors.New("the .private file contains no private key in BIND format") // the library's errors may quote it
	}
	k.signer, ok = secret.(crypto.Signer)
	if !ok || !k.fits() {
		return nil, errors.New("the .private file does not match the .key file")
	}
	return k, k.Times.parse(private)
}

// fits reports whether the private key belongs to the record: the library does not look, nor
// whether there is one in the file.
func (k *Key) fits() bool {
	if private, ok := k.signer.(ed25519.PrivateKey); ok && len(private) != ed25519.PrivateKeySize {
		return false
	}
	set := []dns.RR{k.DNSKEY}
	sig := k.signature()
	return sig.Sign(k.signer, set) == nil && sig.Verify(k.DNSKEY, set) == nil
}

// signature is a signature to be made.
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
			at, err := time.Parse(stamp, strings.TrimSpace(value))
			if err != nil {
				return fmt.Errorf("time %s must have the format %s: %w", name, stamp, err)
			}
			*f.at = at
		}
	}
	return lines.Err()
}

// Load reads all keys of a zone from a folder: K<zone>.+<algorithm>+<tag>.private, each with
// its .key beside it. Files of other zones are left alone.
func Load(dir, zone string) ([]*Key, error) {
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
		k, err := read(filepath.Join(dir, base))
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

func read(base string) (*Key, error) {
	public, err := os.ReadFile(base + ".key")
	if err != nil {
		return nil, err
	}
	private, err := os.ReadFile(base + ".private")
	if err != nil {
		return nil, err
	}
	return Parse(public, private)
}

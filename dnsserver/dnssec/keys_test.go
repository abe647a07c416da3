package dnssec

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

var noon = time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)

const hour = time.Hour

// scheduledKey returns a key whose times are given in hours after noon, in field order; 0 is unset.
func scheduledKey(t testing.TB, entry bool, hours ...int) *Key {
	t.Helper()
	times := Times{Created: noon.Add(-1000 * hour)}
	for i, f := range times.fields()[1:] {
		if i < len(hours) && hours[i] != 0 {
			*f.at = noon.Add(time.Duration(hours[i]) * hour)
		}
	}
	k, err := Generate("example.test", dns.ED25519, entry, times)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// TestRollover checks over time which keys are published, sign the DNSKEY set, sign the zone and
// need a DS record.
func TestRollover(t *testing.T) {
	for _, test := range []struct {
		name  string
		keys  []*Key
		steps map[int]string // hours after noon
	}{
		{"rollover of a combined signing key", []*Key{
			scheduledKey(t, true, -100, -100, 48, 72),
			scheduledKey(t, true, 1, 1),
		}, map[int]string{
			0: "published 0, keys by 0, zone by 0, wanted 0",
			// The new key is active immediately, but is not used for zone data or DS records until
			// it has propagated. Data always has one signature; the DNSKEY set has two during the
			// overlap.
			1:  "published 01, keys by 01, zone by 0, wanted 0",
			4:  "published 01, keys by 01, zone by 1, wanted 01",
			48: "published 01, keys by 1, zone by 1, wanted 1",
			72: "published 1, keys by 1, zone by 1, wanted 1",
		}},
		{"zone-signing key rollover by pre-publication", []*Key{
			scheduledKey(t, true, -100, -100),
			scheduledKey(t, false, -100, -100, 6, 10),
			scheduledKey(t, false, 1, 4),
		}, map[int]string{
			0:  "published 01, keys by 0, zone by 1, wanted 0",
			1:  "published 012, keys by 0, zone by 1, wanted 0",
			4:  "published 012, keys by 0, zone by 2, wanted 0",
			10: "published 02, keys by 0, zone by 2, wanted 0",
		}},
		{"the sync times control the CDS records", []*Key{
			scheduledKey(t, true, -100, -100, 0, 0, -90, 10),
			scheduledKey(t, true, -100, -100, 0, 0, 10),
		}, map[int]string{
			0:  "published 01, keys by 01, zone by 0, wanted 0",
			10: "published 01, keys by 01, zone by 0, wanted 1",
		}},
		{"the first keys sign at once", []*Key{scheduledKey(t, true, -1, -1), scheduledKey(t, false, -1, -1)}, map[int]string{
			0: "published 01, keys by 0, zone by 1, wanted ",
			1: "published 01, keys by 0, zone by 1, wanted 0",
		}},
		{"a second key right after the first", []*Key{scheduledKey(t, true, 3, 3), scheduledKey(t, false, 4, 4)}, map[int]string{
			4: "published 01, keys by 0, zone by 0, wanted ",
			6: "published 01, keys by 0, zone by 1, wanted 0",
		}},
		{"a key that was made for later use", []*Key{scheduledKey(t, true, -100, -100), scheduledKey(t, true)}, map[int]string{
			0: "published 0, keys by 0, zone by 0, wanted 0",
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			keys, err := NewKeys(test.keys, hour, false)
			if err != nil {
				t.Fatal(err)
			}
			for _, at := range []int{0, 1, 4, 6, 10, 48, 72} {
				want, ok := test.steps[at]
				for _, more := range []time.Duration{0, 59 * time.Minute} {
					if got := describeRoles(test.keys, keys.current(noon.Add(time.Duration(at)*hour+more))); ok && got != want {
						t.Errorf("after %d h and %v: %s\nwant %s", at, more, got, want)
					}
				}
			}
		})
	}
}

// describeRoles describes the role of each key, by index.
func describeRoles(all []*Key, s *state) string {
	numbers := func(does func(k *Key) bool) (out string) {
		for i, k := range all {
			if does(k) {
				out += strconv.Itoa(i)
			}
		}
		return out
	}
	published := func(k *Key) bool {
		return slices.ContainsFunc(s.sets[dns.TypeDNSKEY], func(rr dns.RR) bool { return rr.(*dns.DNSKEY).PublicKey == k.DNSKEY.PublicKey })
	}
	wanted := func(k *Key) bool {
		return slices.ContainsFunc(s.sets[dns.TypeCDS], func(rr dns.RR) bool { return rr.(*dns.CDS).Digest == k.DS().Digest })
	}
	by := func(by signers) func(*Key) bool {
		return func(k *Key) bool { return slices.Contains(by.keys, k) }
	}
	return fmt.Sprintf("published %s, keys by %s, zone by %s, wanted %s", numbers(published), numbers(by(s.ksk)), numbers(by(s.zone)), numbers(wanted))
}

// TestWithdraw checks the records that request DS removal (RFC 8078 section 4).
func TestWithdraw(t *testing.T) {
	keys, err := NewKeys([]*Key{scheduledKey(t, true, -1, -1)}, hour, true)
	if err != nil {
		t.Fatal(err)
	}
	for rtype, want := range map[uint16]string{
		dns.TypeCDS: "example.test.\t3600\tIN\tCDS\t0 0 0 00", dns.TypeCDNSKEY: "example.test.\t3600\tIN\tCDNSKEY\t0 3 0 AA==",
	} {
		set := keys.Set(noon, rtype)
		if len(set) != 1 || set[0].String() != want {
			t.Errorf("%v, want %s", set, want)
			continue
		}
		wire := make([]byte, 100)
		end, err := dns.PackRR(set[0], wire, 0, nil, false)
		if err != nil || !strings.HasSuffix(string(wire[:end]), "\x00") {
			t.Errorf("%x, %v", wire[:end], err)
		}
	}
}

// TestFallbackSigningKey checks that a fallback key signs when all keys are retired or not yet active.
func TestFallbackSigningKey(t *testing.T) {
	all := []*Key{scheduledKey(t, true, 1, 1, 20, 20), scheduledKey(t, true, 10, 10, 30, 31), scheduledKey(t, false, 10, 10, 25, 25)}
	keys, err := NewKeys(all, hour, false)
	if err != nil {
		t.Fatal(err)
	}
	for at, want := range map[int]string{
		-5: "published 0, keys by 0, zone by 0, wanted ",
		15: "published 012, keys by 01, zone by 2, wanted 01",
		28: "published 1, keys by 1, zone by 1, wanted 1",
		30: "published 1, keys by 1, zone by 1, wanted ",
		99: "published 1, keys by 1, zone by 1, wanted ",
	} {
		if got := describeRoles(all, keys.current(noon.Add(time.Duration(at)*hour))); got != want {
			t.Errorf("after %d h: %s\nwant %s", at, got, want)
		}
	}
	for at, want := range map[int]int{-5: -5, 1: 30, 30: 30, 40: 40} {
		if got := keys.Ends(noon.Add(time.Duration(at) * hour)); !got.Equal(noon.Add(time.Duration(want) * hour)) {
			t.Errorf("after %d h: ends %v", at, got)
		}
	}
	for _, some := range [][]*Key{nil, all[2:]} {
		if _, err := NewKeys(some, hour, false); err == nil || !strings.Contains(err.Error(), "flags 257") {
			t.Error(err)
		}
	}
	endless, err := NewKeys([]*Key{scheduledKey(t, true, 1, 1)}, hour, false)
	if err != nil || !endless.Ends(noon.Add(hour)).IsZero() {
		t.Error(endless.Ends(noon.Add(hour)), err)
	}
}

// TestFiles: keys are read as they were written, and as BIND's tools write them.
func TestFiles(t *testing.T) {
	dir := t.TempDir()
	for _, algorithm := range Algorithms {
		times := Times{Created: noon, Publish: noon.Add(hour), Activate: noon.Add(2 * hour), Inactive: noon.Add(3 * hour), Delete: noon.Add(4 * hour), SyncPublish: noon.Add(5 * hour)}
		made, err := Generate("Example.Test", algorithm, true, times)
		if err != nil {
			t.Fatal(err)
		}
		save(t, dir, made)
		public, private := made.Texts()
		read, err := Parse(public, private)
		if err != nil || read.DNSKEY.String() != made.DNSKEY.String() || read.Times != times || read.Name() != made.Name() {
			t.Errorf("%+v, %v; want %+v", read, err, made)
		}
	}
	other := scheduledKey(t, true)
	other.DNSKEY.Hdr.Name = "other.test."
	save(t, dir, other)
	if keys, err := Load(dir, "example.test", os.ReadFile); err != nil || len(keys) != len(Algorithms) {
		t.Errorf("%v, %v", keys, err)
	}
	if _, err := Load(t.TempDir(), "example.test", os.ReadFile); err == nil || !strings.Contains(err.Error(), "rhumb keygen dnssec example.test --out") {
		t.Error(err)
	}
}

func save(t *testing.T, dir string, k *Key) {
	t.Helper()
	public, private := k.Texts()
	for ending, text := range map[string][]byte{".key": public, ".private": private} {
		if err := os.WriteFile(filepath.Join(dir, k.Name()+ending), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestBrokenFiles checks that errors describe the problem without revealing the secret.
func TestBrokenFiles(t *testing.T) {
	one, two := scheduledKey(t, true, -1, -1), scheduledKey(t, true, -1, -1)
	public, private := one.Texts()
	_, foreign := two.Texts()
	for _, test := range []struct{ what, public, private, want string }{
		{"no record", "; nothing\n", string(private), "contains no DNSKEY"},
		{"another record", "example.test. IN A 192.0.2.1\n", string(private), "contains no DNSKEY"},
		{"no private key", string(public), "hello", "contains no private key"},
		{"a truncated private key", string(public), string(private[:len(private)/3]), "contains no private key"},
		{"another key's private key", string(public), string(foreign), "does not match the .key file"},
		{"RSA", strings.Replace(string(public), "257 3 15", "257 3 8", 1), string(private), "algorithm RSASHA256 is not supported"},
		{"a host's key", strings.Replace(string(public), "257 3 15", "1 3 15", 1), string(private), "key flags are 1"},
		{"an invalid time", string(public), string(private) + "Delete: tomorrow\n", "time Delete must have the format"},
		{"a revoked key", string(public), string(private) + "Revoke: 20260101000000\n", "RFC 5011"},
	} {
		_, err := Parse([]byte(test.public), []byte(test.private))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %s", test.what, err, test.want)
		}
	}
}

// TestKeygen reads what dnssec-keygen writes, and has dnssec-dsfromkey make the same DS record.
func TestKeygen(t *testing.T) {
	keygen, err := exec.LookPath("dnssec-keygen")
	if err != nil {
		t.Skip("dnssec-keygen is not installed (Debian: bind9-utils)")
	}
	dir := t.TempDir()
	for name := range Algorithms {
		if out, err := exec.CommandContext(t.Context(), keygen, "-K", dir, "-a", name, "-f", "KSK", "-I", "+1y", "example.test").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	keys, err := Load(dir, "example.test", os.ReadFile)
	if err != nil || len(keys) != len(Algorithms) {
		t.Fatal(keys, err)
	}
	for _, k := range keys {
		out, err := exec.CommandContext(t.Context(), "dnssec-dsfromkey", "-2", filepath.Join(dir, k.Name()+".key")).Output()
		if want := strings.Fields(string(out)); err != nil || !strings.EqualFold(k.DS().Digest, want[len(want)-1]) || !k.active(time.Now()) || k.Times.Inactive.IsZero() {
			t.Errorf("%v, %+v; want %s", k.DS(), k.Times, out)
		}
	}
}

package changeset

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
)

func entryOf(body []byte) []*Entry {
	return must((&Batch{Certs: [][]byte{{1}}, Changes: []Signed{{Body: body}}}).decode())
}

// longVersion returns the largest counters, with nearly as many bytes as a change may have.
func longVersion(prefix string) (version []Counter) {
	for i := range (maxBody - 300) / 250 {
		version = append(version, Counter{fmt.Sprintf("%s%0204d", prefix, i), math.MaxInt64})
	}
	return append(version, Counter{"ns1", math.MaxInt64})
}

func TestEveryKeyCanBeRevoked(t *testing.T) {
	const top = math.MaxInt64
	for name, stored := range map[string][]Change{
		"largest counter":      {{Version: []Counter{{"ns1", top}}}},
		"largest generation":   {{Version: []Counter{{"ns1", 1}}, Generation: top}},
		"both":                 {{Version: []Counter{{"ns1", top}}, Generation: top}},
		"spare counter in use": {{Version: []Counter{{"ns1", top}, {fmt.Sprint("ns1@", epoch.UnixMicro()), top}}, Generation: top}},
		"far future":           {{Version: []Counter{{"ns1", 1}}, Generation: top, At: epoch.AddDate(7000, 0, 0)}},
		"full version":         {{Version: longVersion("a"), Generation: top}},
		"several full ones":    {{Version: longVersion("a"), Generation: top}, {Version: longVersion("b")}},
	} {
		t.Run(name, func(t *testing.T) {
			s := new(Set)
			for _, c := range stored {
				c.Kind, c.Name, c.Record = Key, "k", []byte(`"x"`)
				s = s.Add(entryOf(must(json.Marshal(c)))) // as from a file or a peer
			}
			revoked := submit(s, "ns1", "k", "", epoch)
			for where, got := range map[string]*Set{
				"at the member": revoked, "at a peer": pull(s, revoked), "after a replay": pull(pull(new(Set), revoked), s),
				"when repeated": submit(revoked, "ns1", "k", "", epoch),
			} {
				if !got.Current(Key, "k")[0].Remove {
					t.Errorf("the key is valid %s", where)
				}
			}
		})
	}
}

func TestAnyAcceptedDateCanBeListed(t *testing.T) {
	body := strings.Replace(string(next(new(Set), "ns1", "k", "x", epoch)[0].body), `Z"`, `+24:00"`, 1)
	if _, err := json.Marshal(entryOf([]byte(body))[0].Change); err != nil {
		t.Error(err)
	}
}

func TestFullSetTakesOnlyRevocations(t *testing.T) {
	full := &Set{records: 10 * maxRecords}
	if _, err := full.Submit(next(full, "ns1", "k", "x", epoch), epoch); err == nil {
		t.Error("a new key was accepted")
	}
	if _, err := full.Submit(next(full, "ns1", "k", "", epoch), epoch); err != nil {
		t.Error(err)
	}
}

func TestOldRevocationDoesNotEndANewKey(t *testing.T) {
	revocation := next(new(Set), "ns1", "k", "", epoch)
	s := submit(new(Set).Add(revocation), "ns1", "k", "again", epoch.Add(time.Second))
	if _, err := s.Submit(revocation, epoch); !errors.Is(err, ErrConflict) {
		t.Errorf("a replay: %v", err)
	}
	if got := must(s.Restore(revocation, epoch)); got != s {
		t.Error("a restore changed the set")
	}
}

package changeset

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

type secret = [keyring.HashSize]byte

// replica is a member that takes the changes of an operator with its own clock.
type replica struct {
	name string
	set  *Set
	skew time.Duration
}

// draft returns the unsigned change of the key k to a record, or its removal for nil.
func (r *replica) draft(kind string, record any, weight int64, now time.Time) []*Entry {
	c := Change{Kind: kind, Name: "k", By: "alice", Remove: record == nil}
	if record != nil {
		must(0, c.SetRecord(record))
	}
	c.Replace(changesOf(r.set.Current(kind, "k")), r.name, now.Add(r.skew), weight)
	return entryOf(must(json.Marshal(c)))
}

func (r *replica) change(kind string, record any, weight int64, now time.Time) {
	r.set = must(r.set.Submit(r.draft(kind, record, weight, now), now.Add(r.skew)))
}

// update changes the key as rhumb keys does.
func (r *replica) update(before, after keyring.Key, now time.Time) {
	weight := keyring.Weight(&before, &after)
	if !after.Previous.Until.IsZero() {
		r.change(Grace, keyring.Grace{Successor: after.Hash, Secret: after.Previous}, 0, now)
	}
	after.Previous = keyring.Secret{}
	r.change(Key, after, weight, now)
}

func keyIn(s *Set) (k keyring.Key, exists bool) {
	c := s.InForce(Key, "k")
	if len(c.Record) == 0 {
		return k, false
	}
	return k, must(true, c.ReadRecord(&k))
}

// accepts reports whether an agent with a set accepts a secret.
func accepts(s *Set, hash secret, now time.Time) bool {
	k, exists := keyIn(s)
	var grace keyring.Grace
	if c := s.InForce(Grace, "k"); c.ReadRecord(&grace) == nil && grace.Successor == k.Hash {
		k.Previous = grace.Secret
	}
	held := k.WithHash(hash)
	return exists && held != nil && !held.Expired(now)
}

// TestWithdrawnSecretsStayWithdrawn changes one key on all sides of changing partitions. Once a member has refused a secret
// because it was rotated or revoked, no member that has heard from that one may accept it.
func TestWithdrawnSecretsStayWithdrawn(t *testing.T) {
	actions := []string{"limit", "rotate", "rotate with grace", "disable", "enable", "revoke", "pull", "pull", "pull"}
	rapid.Check(t, func(t *rapid.T) {
		var replicas []*replica
		ends := map[*replica]map[secret]time.Time{} // of the secrets, as far as each replica has heard
		for i := range 3 {
			skew := time.Duration(rapid.IntRange(-7200, 7200).Draw(t, "skew")) * time.Second
			replicas = append(replicas, &replica{fmt.Sprint("ns", i), new(Set), skew})
			ends[replicas[i]] = map[secret]time.Time{}
		}
		end := func(r *replica, hash secret, at time.Time) {
			if known, has := ends[r][hash]; !has || at.Before(known) {
				ends[r][hash] = at
			}
		}
		hear := func(r, peer *replica) {
			r.set = pull(r.set, peer.set)
			for hash, at := range ends[peer] {
				end(r, hash, at)
			}
		}
		check := func(r *replica, now time.Time) {
			for hash, at := range ends[r] {
				if at.Before(now) {
					at = now
				}
				if accepts(r.set, hash, at) {
					t.Fatalf("%s accepts the secret of step %d at %v", r.name, hash[0]-1, at)
				}
			}
		}
		now := epoch
		for step := range rapid.IntRange(1, 50).Draw(t, "steps") {
			now = now.Add(time.Minute)
			r := rapid.SampledFrom(replicas).Draw(t, "member")
			before, exists := keyIn(r.set)
			after, fresh := before, secret{byte(step + 1)}
			action := rapid.SampledFrom(actions).Draw(t, "action")
			switch {
			case action == "pull":
				hear(r, rapid.SampledFrom(replicas).Draw(t, "peer"))
			case !exists:
				r.change(Key, keyring.Key{Hash: fresh}, 0, now)
			case action == "revoke":
				r.change(Key, nil, 0, now)
				end(r, before.Hash, now)
			default:
				switch action {
				case "limit":
					after.Rate++
				case "rotate":
					after.Hash = fresh
					end(r, before.Hash, now)
				case "rotate with grace":
					until := now.Add(time.Duration(rapid.IntRange(1, 90).Draw(t, "grace")) * time.Minute)
					after.Hash, after.Previous = fresh, before.SecretUntil(until)
					end(r, before.Hash, until)
				default:
					after.Disabled = action == "disable"
				}
				r.update(before, after, now)
			}
			check(r, now)
		}
		for _, r := range slices.Concat(replicas, replicas) {
			for _, peer := range replicas {
				hear(r, peer)
			}
			check(r, now)
		}
		for _, r := range replicas {
			got, _ := keyIn(r.set)
			if want, _ := keyIn(replicas[0].set); r.set.Digest() != replicas[0].set.Digest() || got.Digest() != want.Digest() {
				t.Fatalf("%s has %+v, and another %+v", r.name, got, want)
			}
		}
	})
}

func TestSuspensionSurvivesConcurrentChanges(t *testing.T) {
	first := keyring.Key{Hash: secret{1}}
	for name, concurrent := range map[string]keyring.Key{"a limit": {Hash: secret{1}, Rate: 9}, "a rotation": {Hash: secret{2}}} {
		left := &replica{name: "ns1", set: new(Set)}
		left.change(Key, first, 0, epoch)
		right := &replica{name: "ns2", set: left.set, skew: time.Hour}
		left.update(first, keyring.Key{Hash: secret{1}, Disabled: true}, epoch.Add(time.Second))
		right.update(first, concurrent, epoch.Add(time.Second))
		left.set = pull(left.set, right.set)
		merged, _ := keyIn(left.set)
		if !merged.Disabled || merged.Hash != concurrent.Hash {
			t.Errorf("after %s: %+v", name, merged)
		}
		left.update(merged, keyring.Key{Hash: merged.Hash}, epoch.Add(time.Minute))
		if !accepts(pull(right.set, left.set), concurrent.Hash, epoch) {
			t.Errorf("after %s, the key cannot be enabled", name)
		}
	}
}

func TestEarlierReleasesCannotReadADisabledKey(t *testing.T) {
	var c Change
	var earlier struct{ Hash secret }
	for disabled, readable := range map[bool]bool{true: false, false: true} {
		if err := errors.Join(c.SetRecord(keyring.Key{Hash: secret{1}, Disabled: disabled}), c.ReadRecord(&earlier)); (err == nil) != readable {
			t.Errorf("disabled is %t: %v", disabled, err)
		}
	}
}

func TestLaterOfTwoChangesFromOneReadingIsRefused(t *testing.T) {
	r := &replica{name: "ns1", set: new(Set)}
	for round := range 2 { // a creation, and a change
		now := epoch.Add(time.Duration(round) * time.Minute)
		late := r.draft(Key, keyring.Key{Hash: secret{2}}, 0, now.Add(time.Second))
		r.change(Key, keyring.Key{Hash: secret{1}}, 0, now)
		if _, err := r.set.Submit(late, now); !errors.Is(err, ErrConflict) {
			t.Errorf("round %d: %v", round, err)
		}
	}
}

func TestEveryMemberEnforcesAJobsScope(t *testing.T) {
	authority := must(fleet.NewAuthority("test", epoch, time.Hour))
	verifier := Verifier{Roots: fleet.NewRoots(authority), Now: epoch, History: AllHistory}
	for _, role := range []fleet.Role{fleet.RoleAccessEditor, fleet.RoleAccessReader} {
		job := must(authority.Issue(fleet.Request{Role: role, Name: "ci"}, epoch))
		for kind, isInScope := range map[string]bool{Key: true, Grace: true, Route: true, "team": true, "price": true, "token": true, "correction": false, "later": false} {
			c := Change{Kind: kind, Name: "k", By: "ci", Record: []byte("{}")}
			c.Follow(nil, "ns1", epoch)
			body := must(json.Marshal(c))
			batch := Batch{Certs: [][]byte{job.Cert.DER}, Changes: []Signed{{Body: body, Sig: job.Sign(domain, body)}}}
			taken, err := verifier.Verify(&batch, new(Set))
			if want := isInScope && role == fleet.RoleAccessEditor; (len(taken) == 1) != want || (err == nil) != want {
				t.Errorf("%s changes a %s: %d taken, %v", role, kind, len(taken), err)
			}
		}
		if _, err := verifier.Roots.Verify(job.Cert.DER, epoch); !errors.Is(err, fleet.ErrRefused) {
			t.Errorf("%s passes the check of members and overrides: %v", role, err)
		}
	}
}

package gossip_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/ring"
)

// sends reports whether a director sees a key as primary on every member.
func (p *proc) sends(id ring.ID) bool {
	for _, k := range p.Keys() {
		if k.ID == id {
			return k.Sends == k.Members
		}
	}
	return false
}

// seesKeyEverywhere reports whether a director sees a key installed on every member.
func (p *proc) seesKeyEverywhere(id ring.ID) bool {
	return slices.ContainsFunc(p.Keys(), func(k gossip.KeyStatus) bool { return k.ID == id && len(k.Lacks) == 0 })
}

// keyFile is where a member keeps its keys.
type keyFile struct {
	mu     sync.Mutex
	broken bool
	ring   ring.Ring
}

func (f *keyFile) save(r ring.Ring) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.broken {
		return errors.New("read-only file system")
	}
	f.ring = r
	return nil
}

func (f *keyFile) keys() (out [][]byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.ring {
		out = append(out, s[:])
	}
	return out
}

// TestKeyRotation rotates the key of a running fleet under packet loss and checks that the old
// key stops working.
func TestKeyRotation(t *testing.T) {
	withCluster(t, func(w *cluster) {
		w.net.Loss(100)
		files := map[string]*keyFile{}
		start := func(member string) *proc {
			return w.add(member, func(o *gossip.Options) {
				if files[member] == nil {
					files[member] = &keyFile{ring: ring.Ring{ring.Secret(gossipKey)}}
				}
				o.Keys, o.SaveKeys = files[member].keys(), files[member].save
			})
		}
		d1, d2 := start("d1"), start("d2")
		agents := []string{"eu-west/a", "eu-west/b", "us-east/a"}
		for _, a := range agents {
			start(a)
		}
		old, next := ring.Secret(gossipKey).ID(), ring.New()
		w.until(30*time.Second, "both know all", func() bool {
			return d1.seesKeyEverywhere(old) && d2.seesKeyEverywhere(old) && d1.alive() == 5 && d2.alive() == 5
		})

		if err := w.procs["eu-west/a"].AddKey(next); !errors.Is(err, gossip.ErrNotHere) {
			t.Errorf("an agent takes a key: %v", err)
		}
		// Use the second director by name, so that the key must also reach the first.
		w.cutOff("eu-west/a", "d1", "d2", "eu-west/b", "us-east/a")
		if err := d2.AddKey(next); err != nil {
			t.Fatal(err)
		}
		if err := d2.UseKey(next.ID(), false); !errors.Is(err, ring.ErrRefused) || !strings.Contains(err.Error(), "eu-west/a") {
			t.Errorf("used before all have it: %v", err)
		}
		w.net.Heal()
		took := w.until(time.Minute, "all hold the new key", func() bool { return d2.seesKeyEverywhere(next.ID()) })
		t.Logf("all hold the new key after %v", took)
		if err := d2.RemoveKey(old, true); !errors.Is(err, gossip.ErrInUse) {
			t.Errorf("removed while it is in use: %v", err)
		}
		if err := d2.UseKey(next.ID(), false); err != nil {
			t.Fatal(err)
		}
		took = w.until(time.Minute, "all send with the new key", func() bool { return d1.sends(next.ID()) && d2.sends(next.ID()) })
		t.Logf("all send with the new key after %v", took)
		if err := d1.RemoveKey(old, false); err != nil {
			t.Fatal(err)
		}
		w.until(time.Minute, "the old key is removed everywhere", func() bool { return len(d1.Keys()) == 1 && len(d2.Keys()) == 1 })
		advance(2 * time.Second)
		for member, f := range files {
			if !slices.Equal(f.ring, ring.Ring{next}) {
				t.Errorf("the key file of %s has %v, want %v", member, f.ring, next)
			}
		}
		if d1.alive() != 5 || d2.alive() != 5 {
			t.Errorf("%d and %d members are alive, want all five all the time", d1.alive(), d2.alive())
		}

		late := w.add("d9", nil) // has only the old key
		advance(30 * time.Second)
		if late.alive() != 1 || d1.state("d9") != "unknown" {
			t.Errorf("with the old key alone d9 sees %d members, and is %s", late.alive(), d1.state("d9"))
		}
		w.kill("us-east/a")
		start("us-east/a")
		w.until(time.Minute, "one that restarts has the new key", func() bool { return w.procs["us-east/a"].alive() == 5 })
	})
}

// A key cannot be removed while it is a member's only persisted key.
func TestOnlyPersistedKeyIsNotRemoved(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d := w.add("d1", nil)
		f := &keyFile{broken: true, ring: ring.Ring{ring.Secret(gossipKey)}}
		agent := w.add("eu-west/a", func(o *gossip.Options) { o.SaveKeys = f.save })
		old, next := ring.Secret(gossipKey).ID(), ring.New()
		w.until(30*time.Second, "they know each other", func() bool { return d.seesKeyEverywhere(old) && d.alive() == 2 })
		if err := d.AddKey(next); err != nil {
			t.Fatal(err)
		}
		w.until(time.Minute, "all hold the new key", func() bool { return d.seesKeyEverywhere(next.ID()) })
		if err := d.UseKey(next.ID(), false); err != nil {
			t.Fatal(err)
		}
		w.until(time.Minute, "all send with the new key", func() bool { return d.sends(next.ID()) })
		err := d.RemoveKey(old, false)
		if !errors.Is(err, ring.ErrRefused) || !strings.Contains(err.Error(), "after a restart eu-west/a") {
			t.Errorf("the old key is removed although the agent has no other on disk: %v", err)
		}
		// Its operator puts the new key into the file, which the daemon reads again.
		if err := agent.SetKeys([][]byte{next[:]}); err != nil {
			t.Fatal(err)
		}
		w.until(time.Minute, "the old key can be removed", func() bool { return d.RemoveKey(old, false) == nil })
		w.until(time.Minute, "the old key is removed everywhere", func() bool { return len(d.Keys()) == 1 })
	})
}

// Members whose clocks differ by half a day stay connected across the daily key change.
func TestDailyKeyChangeWithClockSkew(t *testing.T) {
	withCluster(t, func(w *cluster) {
		const before = 24*time.Hour - 30*time.Second // virtual time begins at midnight
		d := w.add("d1", func(o *gossip.Options) { o.Now = func() time.Time { return time.Now().Add(before) } })
		a := w.add("eu-west/a", func(o *gossip.Options) { o.Now = func() time.Time { return time.Now().Add(before - 12*time.Hour) } })
		w.until(20*time.Second, "they know each other", func() bool { return d.alive() == 2 })
		for range 12 {
			advance(5 * time.Second)
			if d.alive() != 2 || a.alive() != 2 {
				t.Fatalf("%d and %d members at %v", d.alive(), a.alive(), time.Now().Add(before))
			}
		}
	})
}

// After a revoked certificate is replaced, the keyring status is republished promptly so that
// keys can be rotated. It is not counted as a replay.
func TestKeyringStatusIsRepublished(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d := w.add("d1", nil)
		a := w.agent("eu-west/a")
		w.add("d2", nil)
		key := ring.Secret(gossipKey).ID()
		w.until(30*time.Second, "all hold the key", func() bool { return d.seesKeyEverywhere(key) && d.alive() == 3 })
		advance(30 * time.Second)
		// A status that a push/pull overtakes does count as replayed. No other record may.
		statuses := d.metric("rhumb_gossip_records_total", "kind=status", "result=refused")
		if n := d.metric("rhumb_gossip_refused_total", "reason=replayed"); n > statuses {
			t.Errorf("%v records count as replayed, and only %v statuses were refused", n, statuses)
		}
		if err := d.Revoke(w.revoked(nil, "eu-west/a").DER); err != nil {
			t.Fatal(err)
		}
		advance(time.Second)
		delete(w.ids, "eu-west")
		if err := a.Renew(w.identity("eu-west/a")); err != nil {
			t.Fatal(err)
		}
		w.until(5*time.Second, "the agent reports the key again", func() bool { return d.alive() == 3 && d.seesKeyEverywhere(key) })
	})
}

// A member with the wrong key rejoins once it is given the current key file.
func TestRejoinAfterKeyFix(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d := w.add("d1", nil)
		a := w.add("eu-west/a", func(o *gossip.Options) { o.Keys = [][]byte{make([]byte, ring.Size)} })
		advance(30 * time.Second)
		if d.alive() != 1 || a.alive() != 1 {
			t.Fatalf("%d and %d members with different keys", d.alive(), a.alive())
		}
		if err := a.SetKeys([][]byte{gossipKey}); err != nil {
			t.Fatal(err)
		}
		w.until(time.Minute, "they know each other", func() bool { return d.alive() == 2 && a.alive() == 2 })
	})
}

package changefile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// rig is a state directory with the default paths of a gateway.
type rig struct {
	*testing.T
	File
}

func newRig(t *testing.T) rig {
	dir := t.TempDir()
	return rig{t, File{Dir: dir, Keys: filepath.Join(dir, "keys.yaml"), Routes: filepath.Join(dir, "routes.json")}}
}

func (r rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r rig) read() *Contents {
	r.Helper()
	c, err := r.Read()
	r.must(err)
	return c
}

// set replaces a record, or removes it if record is nil.
func (r rig) set(kind, name string, record any) error {
	known, err := r.Read()
	if err != nil {
		return err
	}
	change := changeset.Change{Kind: kind, Name: name, Remove: record == nil}
	if record != nil {
		r.must(change.SetRecord(record))
	}
	change.Replace(known.current(kind, name), Member, time.Now(), 0)
	_, _, err = r.Submit(known, []changeset.Change{change}, time.Now())
	return err
}

func (r rig) setDisabled(id string, isDisabled bool) error {
	k, err := r.keyInEffect(r.read(), id)
	r.must(err)
	k.SetDisabled(isDisabled)
	return r.set(changeset.Key, id, *k)
}

// expectKeys checks the state of each key, given as ID=STATE.
func (r rig) expectKeys(want string) {
	r.Helper()
	c := r.read()
	for pair := range strings.FieldsSeq(want) {
		id, state, _ := strings.Cut(pair, "=")
		k, err := r.keyInEffect(c, id)
		r.must(err)
		if k == nil && state != "refused" || k != nil && (state == "refused" || k.Disabled != (state == "disabled")) {
			r.Errorf("want %s, got %+v", pair, k)
		}
	}
}

// verify returns the set of a member that trusts only the given CA, and gets a batch.
func (r rig) verify(b *changeset.Batch, caFile string) *changeset.Set {
	r.Helper()
	roots, err := fleet.LoadRoots(caFile)
	r.must(err)
	entries, err := changeset.Verifier{Roots: roots, Now: time.Now()}.Verify(b, new(changeset.Set))
	r.must(err)
	return new(changeset.Set).Add(entries)
}

func (r rig) fillDisk() (free func()) {
	free = func() { saveFile = (*changeset.File).Save }
	r.Cleanup(free)
	saveFile = func(*changeset.File, *changeset.Set) error { return syscall.ENOSPC }
	return free
}

func key(id string) keyring.Key {
	k := keyring.Key{ID: id}
	copy(k.Hash[:], id)
	return k
}

func TestConcurrentCommandsShareOneIdentityAndLoseNothing(t *testing.T) {
	const commands = 8
	r := newRig(t)
	var all sync.WaitGroup
	for i := range commands {
		all.Go(func() {
			if err := r.set("later-kind", fmt.Sprint(i), struct{ Value int }{i + 1}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	batch, err := r.Bequest(time.Now())
	r.must(err)
	if got := r.verify(batch, r.Identity().FleetCert()).Len(); got != commands {
		t.Errorf("a member accepts %d of %d changes", got, commands)
	}
}

func TestChangeThatMissedAnotherIsRefused(t *testing.T) {
	r := newRig(t)
	r.must(r.set(changeset.Key, "alice", key("alice")))
	stale := r.read()
	change := changeset.Change{Kind: changeset.Key, Name: "alice"}
	r.must(change.SetRecord(key("alice")))
	r.must(r.set(changeset.Key, "alice", nil))
	change.Replace(stale.current(changeset.Key, "alice"), Member, time.Now(), 0)
	if _, _, err := r.Submit(stale, []changeset.Change{change}, time.Now()); !errors.Is(err, changeset.ErrConflict) {
		t.Errorf("got %v", err)
	}
	r.expectKeys("alice=refused")
}

func TestDamageOrLossIsAnError(t *testing.T) {
	r := newRig(t)
	r.must(r.set(changeset.Key, "alice", nil))
	text, err := os.ReadFile(r.Path())
	r.must(err)
	for _, size := range []int{len(text) - 2, 3, 0, -1} {
		if r.must(os.Remove(r.Path())); size >= 0 {
			r.must(os.WriteFile(r.Path(), text[:size], 0o600))
		}
		if err := r.set(changeset.Key, "bob", key("bob")); err == nil || !strings.Contains(err.Error(), Name) {
			t.Errorf("with %d bytes: %v", size, err)
		}
	}
}

func TestKeysAreWithdrawnOnAFullDisk(t *testing.T) {
	for _, source := range []string{"signed", "listed"} {
		t.Run(source, func(t *testing.T) {
			r := newRig(t)
			for _, id := range []string{"leaked", "doubtful", "both", "other"} {
				if source == "signed" {
					r.must(r.set(changeset.Key, id, key(id)))
				} else {
					r.must(keysfile.Append(r.Keys, key(id)))
				}
			}
			free := r.fillDisk()
			r.must(r.set(changeset.Key, "leaked", nil))
			r.must(r.setDisabled("doubtful", true))
			r.must(r.setDisabled("both", true))
			r.must(r.set(changeset.Key, "both", nil))
			looser := key("other")
			looser.Disabled, looser.Rate = true, 5
			for _, err := range []error{r.setDisabled("doubtful", false), r.set(changeset.Key, "new", key("new")), r.set(changeset.Key, "other", looser)} {
				if !errors.Is(err, syscall.ENOSPC) {
					t.Errorf("another change: %v", err)
				}
			}
			const want = "leaked=refused doubtful=disabled both=refused other=active new=refused"
			r.expectKeys(want)
			markers := r.read().markers

			free()
			r.must(r.set(changeset.Route, "chat", nil))
			if r.expectKeys(want); len(r.read().markers) > 0 {
				t.Errorf("markers remain: %v", r.read().markers)
			}
			r.must(r.set(changeset.Key, "leaked", key("leaked")))
			r.must(r.setDisabled("doubtful", false))
			for _, name := range markers { // as after a crash
				r.must(os.WriteFile(keysfile.PendingPrefix(r.Path())+name, nil, 0o600))
			}
			r.expectKeys("leaked=active doubtful=active both=refused")
		})
	}
}

func TestWithdrawalIsNotLeftWhereAReaderWouldMissIt(t *testing.T) {
	r := newRig(t)
	r.must(os.Chmod(r.Dir, 0o710))
	r.fillDisk()
	if err := r.set(changeset.Key, "leaked", nil); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("in a directory that the group cannot list: %v", err)
	}
}

func TestMemberGetsLaterEditsOfTheKeysFile(t *testing.T) {
	r := newRig(t)
	for _, id := range []string{"kept", "removed", "amended", "narrowed"} {
		r.must(keysfile.Append(r.Keys, key(id)))
	}
	r.must(r.setDisabled("amended", false))
	file, err := keysfile.Open(r.Keys)
	r.must(err)
	r.must(r.NoteCopy(file.Copy(nil)))
	narrowed := key("narrowed")
	narrowed.Rate = 1
	r.must(os.WriteFile(r.Keys, file.Copy(map[string]*keyring.Key{"removed": nil, "amended": nil, "narrowed": &narrowed}), 0o600))
	r.must(keysfile.Append(r.Keys, key("added")))

	batch, err := r.Bequest(time.Now())
	r.must(err)
	set := r.verify(batch, r.Identity().FleetCert())
	for id, want := range map[string]string{"removed": "", "amended": "", "narrowed": `"Rate":1`, "added": `"ID":"added"`} {
		if c := set.InForce(changeset.Key, id); c.Remove != (want == "") || !strings.Contains(string(c.Record), want) {
			t.Errorf("%s: got %+v", id, c)
		}
	}
	if set.Len() != 4 {
		t.Errorf("got %d changes", set.Len())
	}
}

func TestRetirementCanBeUndone(t *testing.T) {
	r := newRig(t)
	r.must(r.set(changeset.Key, "alice", key("alice")))
	undo := r.PrepareReturn()
	r.must(r.Retire())
	if err := r.set(changeset.Key, "alice", nil); err == nil || exists(r.Identity().FleetKey()) {
		t.Errorf("a gateway that was replaced still signs: %v", err)
	}
	r.must(undo())
	r.must(r.set(changeset.Key, "alice", nil))
	r.must(r.CheckIdentity())
}

package changeset

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// next returns the unsigned entry that an operator submits through a member that holds s. An empty record removes.
func next(s *Set, member, name, record string, at time.Time) []*Entry {
	c := Change{Kind: Key, Name: name, By: "alice", Remove: record == ""}
	if record != "" {
		c.Record = must(json.Marshal(record))
	}
	var current []Change
	for _, e := range s.Current(Key, name) {
		current = append(current, e.Change)
	}
	c.Follow(current, member, at)
	return must((&Batch{Certs: [][]byte{{1}}, Changes: []Signed{{Body: must(json.Marshal(c))}}}).decode())
}

func submit(s *Set, member, name, record string, at time.Time) *Set {
	return must(s.Submit(next(s, member, name, record, at), at))
}

// pull runs the exchange until into lacks nothing of from.
func pull(into, from *Set) *Set {
	for {
		more := into.Add(from.Beyond(into.Holdings(from.Sums(), 0, Buckets), 1<<20))
		if more == into {
			return into
		}
		into = more
	}
}

func recordOf(s *Set, name string) string {
	return strings.Trim(string(s.Current(Key, name)[0].Record), `"`)
}

// TestMembersConvergeAndRevocationsHold creates, limits and revokes one key through members that exchange changes at
// random, have skewed clocks, and lose their state.
func TestMembersConvergeAndRevocationsHold(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sets, everything := []*Set{{}, {}, {}}, new(Set)
		revoked := map[string]bool{}
		for step := range rapid.IntRange(1, 40).Draw(t, "steps") {
			i := rapid.IntRange(0, len(sets)-1).Draw(t, "member")
			s, member := sets[i], fmt.Sprint("ns", i)
			at := epoch.Add(time.Duration(step+i*100) * time.Second)
			secret := ""
			if s.Len() > 0 {
				secret, _, _ = strings.Cut(recordOf(s, "k"), " ")
			}
			switch action := rapid.SampledFrom([]string{"set", "revoke", "pull", "pull", "forget"}).Draw(t, "action"); {
			case action == "set" && secret == "":
				sets[i] = submit(s, member, "k", fmt.Sprint("secret", step), at)
			case action == "set":
				sets[i] = submit(s, member, "k", fmt.Sprint(secret, " limit", step), at)
			case action == "revoke":
				sets[i], revoked[secret] = submit(s, member, "k", "", at), secret != ""
			case action == "pull":
				sets[i] = pull(s, rapid.SampledFrom(sets).Draw(t, "peer"))
			default:
				sets[i] = new(Set)
			}
			everything = pull(everything, sets[i])
		}
		if everything.Len() == 0 {
			return
		}
		if secret, _, _ := strings.Cut(recordOf(everything, "k"), " "); revoked[secret] {
			t.Fatalf("the revoked %s is in effect", secret)
		}
		for _, s := range sets {
			if s = pull(s, everything); s.Digest() != everything.Digest() || recordOf(s, "k") != recordOf(everything, "k") {
				t.Fatalf("one member has %q and another %q", recordOf(s, "k"), recordOf(everything, "k"))
			}
		}
	})
}

func TestConcurrentChangesAreNotLostSilently(t *testing.T) {
	base := submit(new(Set), "ns1", "k", "first", epoch)
	late := next(base, "ns1", "k", "late", epoch.Add(2*time.Second))
	left := submit(submit(base, "ns1", "k", "left", epoch), "ns1", "k", "left again", epoch)
	if _, err := left.Submit(next(base, "ns2", "k", "stale", epoch), epoch); !errors.Is(err, ErrConflict) {
		t.Errorf("a change that missed another: %v", err)
	}
	if _, err := left.Submit(late, epoch.Add(-time.Hour)); !errors.Is(err, fleet.ErrRefused) {
		t.Errorf("a change from the future: %v", err)
	}
	right := submit(submit(base, "ns2", "k", "right", epoch.Add(time.Second)), "ns2", "other", "x", epoch)
	both := pull(left, right)
	if got := both.Conflicts(); len(got) != 1 || len(got[0]) != 2 || recordOf(both, "k") != "right" || both.Len() != 2 {
		t.Errorf("%d conflicts, %d records, and %q applies", len(got), both.Len(), recordOf(both, "k"))
	}
	if got := pull(right, submit(both, "ns1", "k", "agreed", epoch)); len(got.Conflicts()) > 0 || recordOf(got, "k") != "agreed" {
		t.Errorf("a later change left %d conflicts and %q", len(got.Conflicts()), recordOf(got, "k"))
	}
	if twice := pull(submit(base, "ns1", "k", "", epoch), submit(base, "ns2", "k", "", epoch)); len(twice.Conflicts()) > 0 {
		t.Error("two revocations conflict")
	}
}

// fill sets every field of a struct, so that a field which cannot travel fails the test.
func fill(t *testing.T, v reflect.Value) {
	switch {
	case !v.CanSet():
		t.Fatalf("a field of type %s is not exported", v.Type())
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(epoch))
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(t, field)
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0))
	case v.Kind() == reflect.Array:
		fill(t, v.Index(0))
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

func TestRecordsTravelWhole(t *testing.T) {
	var c Change
	for _, kind := range []reflect.Type{reflect.TypeFor[keyring.Key](), reflect.TypeFor[names.Route]()} {
		want, got := reflect.New(kind), reflect.New(kind)
		fill(t, want.Elem())
		if err := errors.Join(c.SetRecord(want.Elem().Interface()), c.ReadRecord(got.Interface())); err != nil || !reflect.DeepEqual(got.Interface(), want.Interface()) {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}
	type limits struct{ TokensPerDay, Later int }
	for later, readable := range []bool{true, false} {
		err := errors.Join(c.SetRecord(struct{ Limits limits }{limits{1, later}}), c.ReadRecord(new(keyring.Key)))
		if (err == nil) != readable {
			t.Errorf("with a later release's limit of %d: %v", later, err)
		}
	}
}

func TestFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "changes")
	reopen := func(wantWarning string, cas ...string) (*File, *Set) {
		t.Helper()
		f := &File{Path: path, Fleet: cas}
		s, warning, err := f.Load()
		if err != nil || !strings.Contains(warning, wantWarning) || (warning == "") != (wantWarning == "") {
			t.Fatalf("warning %q, %v; want %q", warning, err, wantWarning)
		}
		return f, s
	}
	save := func(f *File, s *Set) *Set {
		t.Helper()
		if err := f.Save(s); err != nil {
			t.Fatal(err)
		}
		return s
	}
	f, s := reopen("", "a")
	for _, name := range []string{"one", "two", "three"} {
		s = save(f, submit(s, "ns1", name, "x", epoch))
	}
	_, got := reopen("", "a", "b")
	if got.Digest() != s.Digest() {
		t.Fatalf("restored %d of %d records", got.Len(), s.Len())
	}
	text := must(os.ReadFile(path))
	if err := os.WriteFile(path, text[:len(text)-10], 0o600); err != nil { // a crash during the last append
		t.Fatal(err)
	}
	if f, got = reopen("1 of its lines", "a", "b"); got.Len() != 2 {
		t.Errorf("restored %d records, want 2", got.Len())
	}
	got = save(f, pull(got, s))
	f.entries += 2 * spareEntries // as after many changes to one key
	s = save(f, submit(got, "ns1", "one", "", epoch))
	if _, got = reopen("", "b"); got.Digest() != s.Digest() || f.entries != 3 {
		t.Errorf("after a change of CA: %d records in %d entries", got.Len(), f.entries)
	}
	if _, got = reopen("none of this fleet's CAs", "c"); got.Len() != 0 {
		t.Error("loaded another fleet's changes")
	}
	if err := os.WriteFile(path, []byte("notes\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := f.Load(); !errors.Is(err, ErrForeign) {
		t.Errorf("another program's file: %v", err)
	}
}

func FuzzBatch(f *testing.F) {
	f.Add(next(new(Set), "ns1", "k", "x", epoch)[0].body, []byte("12345678"))
	f.Fuzz(func(t *testing.T, body, ids []byte) {
		_, _, _, _ = readFile(strings.NewReader(fileHeader + "\n" + string(body)))
		entries, err := (&Batch{Certs: [][]byte{nil}, Changes: []Signed{{Body: body}}}).decode()
		if err != nil {
			return
		}
		s := new(Set).Add(entries)
		s.Beyond(Holdings{len(body) - 1: ids}, 1)
		s.Holdings(ids, 0, 1)
		if s.Len() != 1 || s.Add(entries) != s {
			t.Errorf("%s is not held exactly once", body)
		}
	})
}

package roster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

var start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func model(name core.ModelName) core.ModelStatus {
	return core.ModelStatus{Name: name, PoolID: 1, Slots: core.Slots(8), Pods: core.PodCounts{Ready: 1}}
}

func numbered(prefix string, i int) core.ModelName {
	return core.ModelName(fmt.Sprintf("%s%05d", prefix, i))
}

func models(count int) (out []core.ModelStatus) {
	for i := range count {
		out = append(out, model(numbered("m", i)))
	}
	return out
}

func adapters(base core.ModelName, prefix string, count int) Group {
	g := Group{Leader: base, Adapters: true}
	for i := range count {
		g.Followers = append(g.Followers, Follower{Name: numbered(prefix, i)})
	}
	return g
}

func names(entries []core.ModelStatus) string {
	var out []string
	for _, m := range entries {
		out = append(out, string(m.Name))
	}
	return strings.Join(out, " ")
}

func TestFewModelsKeepTheirEntries(t *testing.T) {
	got := new(Folder).Fold(start, Names{Models: models(fewModels)})
	if len(got.Entries) != fewModels || got.Roster != nil {
		t.Errorf("got %d entries and the roster %v", len(got.Entries), got.Roster)
	}
}

func TestModelsHaveEntriesWhileInUse(t *testing.T) {
	var f Folder
	all := models(1000)
	idle := f.Fold(start, Names{Models: all})
	if got := names(idle.Entries); got != "m00000" || len(idle.Roster.Groups[0].Followers) != 999 {
		t.Fatalf("idle: got the entries %s", got)
	}
	all[500].Arrivals, all[700].InFlight = 1, 1
	for _, step := range []struct {
		after time.Duration
		want  string
	}{
		{time.Second, "m00000 m00500 m00700"},
		{idleAfter, "m00000 m00500 m00700"},
		{idleAfter + time.Second, "m00000 m00700"},
	} {
		got := f.Fold(start.Add(step.after), Names{Models: all})
		if names(got.Entries) != step.want || got.Roster != idle.Roster {
			t.Errorf("after %v: got the entries %s, want %s and the same roster", step.after, names(got.Entries), step.want)
		}
	}
}

// The entries are bounded, and follow load soon, but not with every sample.
func TestBusiestModelsHaveEntries(t *testing.T) {
	var f Folder
	all, random := models(300), rand.New(rand.NewPCG(1, 2))
	last, changes := "", 0
	for now := start; now.Before(start.Add(time.Minute + rankEvery)); now = now.Add(core.StatusEvery) {
		for i := range all {
			all[i].InFlight = random.Uint32N(2)
		}
		if !now.Before(start.Add(time.Minute - core.StatusEvery)) {
			all[299].Queued = 100
		}
		got := f.Fold(now, Names{Models: all}).Entries
		if len(got) > fewModels+1 {
			t.Fatalf("got %d entries", len(got))
		}
		if names(got) != last {
			last, changes = names(got), changes+1
		}
	}
	if rankings := int(time.Minute/rankEvery) + 1; changes > rankings || !strings.Contains(last, "m00299") {
		t.Errorf("after %d changes, got the entries %s", changes, last)
	}
}

func TestModelsInAnotherConditionHaveAnotherLeader(t *testing.T) {
	all := models(100)
	all[0].Failing = core.Whole
	all[10].Pods, all[11].Pods = core.PodCounts{Gone: 1}, core.PodCounts{Gone: 1}
	all[20].PoolID = 2
	if got, want := names(new(Folder).Fold(start, Names{Models: all}).Entries), "m00000 m00001 m00010 m00020"; got != want {
		t.Errorf("got the entries %s, want %s", got, want)
	}
}

// Whatever the names and the load, members accept the status, and no name is lost.
func TestFoldStaysWithinTheProtocol(t *testing.T) {
	for what, change := range map[string]func(i int, m *core.ModelStatus){
		"busy":     func(_ int, m *core.ModelStatus) { m.InFlight, m.Arrivals = 1, 1<<60 },
		"own pods": func(i int, m *core.ModelStatus) { m.PoolID = uint64(i) },
		"long names": func(_ int, m *core.ModelStatus) {
			m.Name, m.Queued = m.Name+core.ModelName(strings.Repeat("x", 240)), 1
		},
	} {
		all := models(1000)
		for i := range all {
			change(i, &all[i])
		}
		got := new(Folder).Fold(start, Names{Models: all, Adapters: []Group{adapters(all[999].Name, "a", 1000)}})
		status := &core.Status{
			Agent: "eu/a", Region: "eu", Protocol: 1, Models: got.Entries, Roster: got.Roster.ID,
			Endpoints: []core.Endpoint{{Scheme: "https", Host: "eu.example.com", Port: 443}},
		}
		if _, err := wire.EncodeStatus(status); err != nil || len(got.LeftOut) > 0 {
			t.Errorf("%s: %v, and %d names are left out", what, err, len(got.LeftOut))
		}
		s := core.NewSnapshot([]core.Report{{Status: status}})
		if served := indexOf(s, got.Roster).Expand(s.Region("eu")); len(served) != 2000 {
			t.Errorf("%s: the fleet learns of %d names, want 2000", what, len(served))
		}
	}
}

func TestWithdrawnModelsGetTheRoomThatIsLeft(t *testing.T) {
	got := new(Folder).Fold(start, Names{Models: models(1), Withdrawn: []core.ModelName{"a", "m00000"}}).Entries
	if names(got) != "a m00000" || got[0].Pods.Taking() > 0 || got[1].Pods.Taking() == 0 {
		t.Errorf("got the entries %+v", got)
	}

	n := Names{Models: models(fewModels)}
	for i := range core.MaxModels {
		n.Withdrawn = append(n.Withdrawn, numbered(strings.Repeat("a", 240), i))
	}
	got = new(Folder).Fold(start, n).Entries
	size := 0
	for _, m := range got {
		size += entryBytes + len(m.Name)
	}
	if size > maxEntryBytes || !strings.HasSuffix(names(got), " "+names(n.Models)) {
		t.Errorf("%d bytes in the entries %s", size, names(got))
	}
}

func TestNamesThatDoNotFitAreReported(t *testing.T) {
	n := Names{Models: models(core.MaxModels + 1)}
	for _, m := range n.Models {
		n.Adapters = append(n.Adapters, adapters(m.Name, string(m.Name)+"-a", 1))
	}
	if got := new(Folder).Fold(start, n).LeftOut; !slices.Equal(got, []core.ModelName{"m00256-a00000"}) {
		t.Errorf("too many base models: got %v", got)
	}

	random, huge := rand.NewChaCha8([32]byte{}), Group{Leader: "m00000", Adapters: true}
	for range MaxNames - 1 {
		var name [80]byte
		_, _ = random.Read(name[:])
		huge.Followers = append(huge.Followers, Follower{Name: core.ModelName(fmt.Sprintf("%x", name))})
	}
	got := new(Folder).Fold(start, Names{Models: models(1), Adapters: []Group{huge}})
	if got.Err == nil || len(got.LeftOut) != MaxNames-1 || len(got.Entries) != 1 {
		t.Errorf("too much text: got %v, %d names left out and %d entries", got.Err, len(got.LeftOut), len(got.Entries))
	}
}

func FuzzDecode(f *testing.F) {
	r, _ := New([]Group{adapters("llama", "a", 3), {Leader: "b", Followers: []Follower{{"c", "host", core.Fingerprint{Version: 1}}}}})
	f.Add(r.Encoded)
	f.Add([]byte("not compressed"))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		r, err := Decode(encoded)
		if err != nil {
			return
		}
		if err := check(r.Groups); err != nil || r.ID != IDOf(encoded) {
			t.Errorf("accepted %+v: %v", r, err)
		}
		newIndex(map[core.RegionID][]*Roster{"eu": {r}}, nil, start)
	})
}

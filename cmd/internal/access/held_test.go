package access

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func changeByCommand(t *testing.T, kind string, current *changeset.Change, record any) *changeset.Change {
	t.Helper()
	next, err := Decision(func(*changeset.Change) (any, error) { return record, nil }).Next(kind, "k", current)
	if err != nil {
		t.Fatal(err)
	}
	return &next
}

// tighteners makes each setting of a key stricter than in the loose key of the test.
var tighteners = func() map[string]func(*keyring.Key) {
	all := map[string]func(*keyring.Key){
		"Models":      func(k *keyring.Key) { k.Models = []core.ModelName{"a"} },
		"Regions":     func(k *keyring.Key) { k.Regions = []core.RegionID{"eu"} },
		"Geographies": func(k *keyring.Key) { k.Geographies = []string{"eu"} },
		"Providers":   func(k *keyring.Key) { k.Providers = []string{"p"} },
		"Rate":        func(k *keyring.Key) { k.Rate = 1 },
		"Burst":       func(k *keyring.Key) { k.Burst = 1 },
		"Team":        func(k *keyring.Key) { k.Team = "lab" },
		"UserFrom":    func(k *keyring.Key) { k.UserFrom = "body" },
		"Class":       func(k *keyring.Key) { k.Class = core.ClassLow },
		"Expires":     func(k *keyring.Key) { k.Expires = time.Unix(1e9, 0).UTC() },
		"Disabled":    func(k *keyring.Key) { k.Disabled = true },
	}
	for _, limits := range []string{"Limits", "UserLimits"} {
		for field := range reflect.TypeFor[quota.Limits]().Fields() {
			all[limits+"."+field.Name] = func(k *keyring.Key) {
				reflect.ValueOf(k).Elem().FieldByName(limits).FieldByName(field.Name).SetInt(1)
			}
		}
	}
	return all
}()

func TestEverySettingOfAKeyCanBeHeld(t *testing.T) {
	others := []string{"ID", "Hash", "Unpeppered", "Imported", "FromFile", "Previous", "Pruned", "Limits", "UserLimits"}
	for field := range reflect.TypeFor[keyring.Key]().Fields() {
		if tighteners[field.Name] == nil && !slices.Contains(others, field.Name) {
			t.Errorf("add %s to restrictions, and to this test", field.Name)
		}
	}
}

// After any commands that tighten a key, its old file changes nothing, and a file that agrees releases the settings.
func TestAnUnchangedFileLoosensNothing(t *testing.T) {
	names := slices.Sorted(maps.Keys(tighteners))
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		file := keyring.Key{ID: "k", Providers: []string{"p", "q"}}
		if random.IntN(2) == 0 {
			file.Models, file.Rate, file.Limits.TokensPerDay, file.Expires = []core.ModelName{"a", "b"}, 9, 9, time.Unix(2e9, 0).UTC()
		}
		stored, current := file, changeByCommand(t, changeset.Key, nil, file)
		if len(current.Held) > 0 {
			t.Fatalf("a new key holds %v", current.Held)
		}
		for range 1 + random.IntN(4) {
			tighteners[names[random.IntN(len(names))]](&stored)
			current = changeByCommand(t, changeset.Key, current, stored)
		}
		if got, held := KeepHeld(file, stored, current.Held); !reflect.DeepEqual(got, stored) || !slices.Equal(held, current.Held) {
			t.Errorf("seed %d: got %+v holding %v, want %+v holding %v", seed, got, held, stored, current.Held)
		}
		if got, held := KeepHeld(stored, stored, current.Held); !reflect.DeepEqual(got, stored) || len(held) > 0 {
			t.Errorf("seed %d: after adopting, got %+v holding %v", seed, got, held)
		}
	}
}

func TestFileMayTightenFurtherAndChangeOtherSettings(t *testing.T) {
	team := func(streams, perDay int64) budget.Team {
		return budget.Team{Limits: quota.Limits{ConcurrentStreams: streams, TokensPerDay: perDay}}
	}
	capped := changeByCommand(t, budget.TeamKind, changeByCommand(t, budget.TeamKind, nil, team(0, 5)), team(2, 5))
	raised := changeByCommand(t, budget.TeamKind, capped, team(3, 5))
	for _, c := range []struct{ file, want budget.Team }{{team(0, 9), team(3, 9)}, {team(4, 0), team(3, 0)}, {team(1, 5), team(1, 5)}} {
		if got, _ := KeepHeld(c.file, team(3, 5), raised.Held); got != c.want {
			t.Errorf("%+v: got %+v, want %+v", c.file, got, c.want)
		}
	}
}

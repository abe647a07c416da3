package keylist

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestList(t *testing.T) {
	now := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	keys := make([]keyring.Key, maxListed+1)
	for i := range keys {
		keys[i] = keyring.Key{ID: fmt.Sprintf("k%05d", i), Hash: [keyring.HashSize]byte{1}, Rate: 2, Expires: now}
	}
	ring, err := keyring.New(make([]byte, keyring.HashSize), keys)
	if err != nil {
		t.Fatal(err)
	}
	if all := Of(ring, "", now); len(all.Keys) != maxListed || all.Total != len(keys) {
		t.Errorf("listed %d of %d keys", len(all.Keys), all.Total)
	}
	store := totals.New("", time.Now)
	store.Begin("")
	for daysAgo, key := range map[int]string{1: "k20000", 9: "k20000", 0: "other"} {
		store.Add(&usage.Record{Time: now.AddDate(0, 0, -daysAgo), Key: key, Pod: "p", Outcome: usage.Served})
	}
	one := Of(ring, "k20000", now)
	one.SetLastUse(store)
	got, _ := json.Marshal([]List{one, Of(nil, "", now)})
	const want = `[{"keys":[{"id":"k20000","state":"expired","expires":"2026-01-02T00:00:00Z","priority":"normal","limits":{"rate":2},` +
		`"last_used":"2026-01-01"}],"total":20001},{"keys":[],"total":0}]`
	if string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

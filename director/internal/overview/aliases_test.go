package overview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

func TestAliases(t *testing.T) {
	type models = []core.ModelStatus
	llama := core.ModelStatus{Name: "llama", PoolID: 1}
	marked := core.ModelStatus{Name: "chat", PoolID: 1, AliasOf: "llama"}
	for name, c := range map[string]struct {
		eu, us models
		want   string
	}{
		"marked":              {models{marked, llama}, nil, "llama"},
		"a model elsewhere":   {models{marked, llama}, models{{Name: "chat", PoolID: 1}, llama}, ""},
		"two models on a pod": {models{{Name: "chat", PoolID: 1}, llama}, nil, ""},
		"separate pods":       {models{marked, llama}, models{{Name: "chat", PoolID: 2}, llama}, ""},
		"separate requests":   {models{marked, llama}, models{{Name: "chat", PoolID: 1, Arrivals: 1}, llama}, ""},
		"a retired target":    {models{marked}, nil, ""},
		"a cycle":             {models{marked, {Name: "llama", AliasOf: "chat"}}, nil, ""},
	} {
		got := Aliases(core.NewSnapshot([]core.Report{report("eu", 0, c.eu...), report("us", 0, c.us...)}))
		if got["chat"] != c.want || got["llama"] != "" {
			t.Errorf("%s: got %v, want chat to stand for %q", name, got, c.want)
		}
	}
}

func TestAliasHasNoFindingsOrEvents(t *testing.T) {
	var l Log
	in := fleet(0)
	for _, pods := range []int{1, 0} {
		chat := pool("chat", pods, 0)
		chat.AliasOf = "llama"
		in.Snapshot = core.NewSnapshot([]core.Report{report("eu", 0, chat, pool("llama", pods, 0))})
		l.Sampled(in.Snapshot, noon)
	}
	table := plan(in)
	all := []adminapi.Region{{ID: "eu", Models: []adminapi.Model{{Name: "chat"}, {Name: "llama"}}}}
	o := &adminapi.Overview{Time: noon, Planned: noon, Regions: all, Models: Loads(table, in, all), Aliases: Aliases(in.Snapshot)}
	for _, got := range []any{l.Events(""), Attention(o, table, in.Cells, nil), Standalone(&all[0], o.Aliases, &backends.List{}, noon, nil).Attention} {
		if text := fmt.Sprint(got); strings.Contains(text, "chat") || !strings.Contains(text, "llama") {
			t.Errorf("got %s, want only llama", text)
		}
	}
}

package pool_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

func ollamas(text string, loaded map[core.PodID][]core.ModelName) *pool.Pool {
	p := inferring(text)
	for pod, models := range loaded {
		p.SetEngines(map[core.PodID]string{pod: "ollama"})
		p.SetLoadedModels(epoch, pod, models)
	}
	return p
}

func TestModelIsLoadedOnceWaitingCostsMore(t *testing.T) {
	p := ollamas("a=llama b=llama", map[core.PodID][]core.ModelName{"a": nil, "b": {"llama"}})
	served := core.Outcome{End: core.EndServed, TTFT: time.Second / 2, Took: time.Second / 2}
	var got core.PodID
	for i := range 7 {
		l := claim(t, p, "llama")
		if got += l.Pod().ID; i < 3 {
			l.Done(epoch, served)
		}
	}
	if got += claim(t, p, "llama").Pod().ID; got != "bbbbbbba" {
		t.Errorf("three requests in turn and five at once went to %s", got)
	}
}

func TestModelsThatFitTogetherDoNotWaitForEachOther(t *testing.T) {
	for name, after := range map[string][]core.ModelName{"both in memory": {"llama", "mistral"}, "one is hosted elsewhere": {"llama"}} {
		p := ollamas("a=llama,mistral", map[core.PodID][]core.ModelName{"a": {"llama"}})
		for i := range 8 {
			now := at(time.Duration(i) * time.Second)
			if l, refusal := p.Claim(now, core.Query{Request: core.Request{Model: []core.ModelName{"llama", "mistral"}[i%2]}}); l == nil {
				t.Errorf("%s: request %d: %v", name, i, refusal)
			}
			p.SetLoadedModels(now, "a", after)
		}
	}
}

func TestSuspectPodDoesNotKeepItsModel(t *testing.T) {
	p := ollamas("a=llama b=llama", map[core.PodID][]core.ModelName{"a": nil, "b": {"llama"}})
	p.SetSuspect("b", "llama", true)
	if got := claim(t, p, "llama").Pod().ID; got != "a" {
		t.Errorf("got pod %s", got)
	}
}

func TestModelIsLoadedForConversationsThatEvictEachOther(t *testing.T) {
	for name, c := range map[string]struct {
		pods            string
		users, wantPods int
	}{
		"two users":       {"a=llama b=llama", 2, 2},
		"one user":        {"a=llama b=llama", 1, 1},
		"a slot for each": {"a=llama:2 b=llama:2", 2, 1},
	} {
		p := caching(c.pods)
		p.SetEngines(map[core.PodID]string{"a": "ollama", "b": "ollama"})
		p.SetLoadedModels(epoch, "a", nil)
		p.SetLoadedModels(epoch, "b", []core.ModelName{"llama"})
		used := map[core.PodID]bool{}
		for i := range 12 {
			req := turn(uint64(i%c.users), 1+i/c.users)
			used[complete(t, p, at(time.Duration(i)*10*time.Second), req, 0)] = true
		}
		if len(used) != c.wantPods {
			t.Errorf("%s: the turns used %v", name, used)
		}
	}
}

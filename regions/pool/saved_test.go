package pool_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

const savedProofs = `{"version":1,"proofs":[{"model":"llama","running":24,"full":true},` +
	`{"model":"llama","pod":"a","model_version":1,"config":"7","running":24,"full":true}]}`

func restored(data []byte, pod core.PodID) (*pool.Pool, error) {
	p := inferring("gone=llama")
	err := p.RestoreProofs(data)
	p.SetPods(epoch, []core.Pod{{ID: pod, Models: []core.PodModel{{Name: "llama"}}}})
	p.SetChecks(epoch, pod, "llama", checksFor[core.PodWarming])
	return p, err
}

func TestProofHoldsForTheSamePodAndModel(t *testing.T) {
	for name, c := range map[string]struct {
		pod             core.PodID
		version         uint32
		proven, podSize int
	}{
		"the same":        {"a", 1, 24, 24},
		"a replacement":   {"b", 1, 0, 24},
		"another version": {"a", 2, 0, 1},
	} {
		p, err := restored([]byte(savedProofs), c.pod)
		p.SetFacts(epoch, c.pod, "llama", core.Facts{Active: -1, Waiting: -1, Fingerprint: core.Fingerprint{Version: c.version, ConfigHash: 7}})
		info, _ := p.Pod(c.pod, "llama")
		if size, _ := p.PodSize("llama"); err != nil || info.Proven != c.proven || info.Unproven != (c.proven == 0) || size != core.Slots(c.podSize) {
			t.Errorf("%s: %+v, a size of %d, %v", name, info, size, err)
		}
		if got := string(p.Proofs()); c.proven > 0 && got != savedProofs {
			t.Errorf("%s: saved as %s", name, got)
		}
	}
}

func FuzzRestoreProofs(f *testing.F) {
	for _, text := range []string{savedProofs, savedProofs[:40], `{"version":2}`, `{"version":1,"proofs":[{"model":"llama","pod":"a","full":true}]}`} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		p, _ := restored(data, "a")
		claim(t, p, "llama")
	})
}

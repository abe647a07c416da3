package connect

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// billingRegion starts a region with a usage file. billed returns its charges since the previous call.
func (g *rig) billingRegion(id string) (_ site, billed func() []usage.Tokens) {
	file, read := filepath.Join(g.TempDir(), "usage.jsonl"), 0
	return g.region(id, func(_ *tritontest.Options, o *agent.Options) { o.Usage.File = file }), func() (charges []usage.Tokens) {
		<-time.After(10 * time.Second) // of virtual time, after which the file is complete
		text, err := os.ReadFile(file)
		g.must(err)
		for line := range bytes.Lines(text[read:]) {
			var record usage.Record
			if g.must(json.Unmarshal(line, &record)); record.Total() > 0 {
				charges = append(charges, record.Tokens)
			}
		}
		read = len(text)
		return charges
	}
}

func (g *rig) complete(members string) reply {
	return g.post("any", "/v1/completions", fmt.Sprintf(`{"model":"llama","prompt":"a prompt","max_tokens":%d,"stream":true%s}`, tokens, members))
}

const withUsage = `,"stream_options":{"include_usage":true}`

func TestContinuationIsBilledAsOneRequest(t *testing.T) {
	forEachLoss(t, func(g *rig, lose func(*listener), _ time.Duration) {
		a, billedInA := g.billingRegion("a")
		_, billedInB := g.billingRegion("b")
		g.connect()
		g.complete(withUsage)
		due := billedInA()[0]
		time.AfterFunc(10*tokenGap+tokenGap/2, func() { lose(a.listener) })
		r := g.complete(withUsage)
		if r.text != wholeText("llama", "a prompt") || !strings.Contains(r.body, fmt.Sprintf(`"total_tokens":%d`, due.Total())) {
			g.Errorf("got %s", r.body)
		}
		if got := billedInB(); len(got) != 1 || got[0].Total() != due.Total() || got[0].Estimated {
			g.Errorf("billed %+v, want one charge of %d tokens", got, due.Total())
		}
	})
}

func TestStreamThatIsHandedBackIsBilledOnlyWhereItEnds(t *testing.T) {
	withRig(t, func(g *rig) {
		a, billedInA := g.billingRegion("a")
		_, billedInB := g.billingRegion("b")
		g.connect()
		g.generate("any", "llama", "a prompt")
		due := billedInA()[0]
		time.AfterFunc(10*tokenGap+tokenGap/2, a.pod.Crash)
		if r := g.generate("any", "llama", "a prompt"); r.text != wholeText("llama", "a prompt") {
			g.Errorf("got %s", r.body)
		}
		if got := append(billedInA(), billedInB()...); len(got) != 1 || got[0].Total() != due.Total() {
			g.Errorf("billed %+v, want one charge of %d tokens", got, due.Total())
		}
	})
}

func TestMadeUpHandoverIsBilledInFull(t *testing.T) {
	withRig(t, func(g *rig) {
		a, billedInA := g.billingRegion("a")
		<-time.After(3 * time.Second) // for the agent to identify its pod
		g.url, g.header = "http://"+a.addr.String(), http.Header{"Rhumb-Resume": {"ask"}}
		g.header.Set("Rhumb-Resume", g.complete(withUsage).header.Get("Rhumb-Resume"))
		plain := billedInA()[0]
		for _, c := range []struct {
			words, claimed, status int
		}{{5, 0, http.StatusOK}, {5, 30, http.StatusOK}, {1000, 0, http.StatusUnprocessableEntity}} {
			r := g.complete(withUsage + fmt.Sprintf(`,"rhumb_output":{"text":%q,"tokens":%d,"prompt":1}`, strings.Repeat(" word", c.words), c.claimed))
			got := billedInA()
			if r.status != c.status || len(got) != 1 || got[0].Input < plain.Input+int64(c.words) || (got[0].Output > 0) != (r.text != "") {
				g.Errorf("%+v: billed %+v for status %d and %s", c, got, r.status, r.body)
			}
		}
	})
}

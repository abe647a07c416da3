package pool_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

func BenchmarkClaim(b *testing.B) {
	text := ""
	for i := range 100 {
		text += string([]byte{' ', byte('a' + i/10), byte('0' + i%10)}) + "=llama:8,mistral:8"
	}
	for _, name := range balance.Names() {
		b.Run(name, func(b *testing.B) {
			o := pool.DefaultOptions()
			o.Selector = func(core.ModelName) balance.Selector {
				s, err := balance.ByName(name, rand.New(rand.NewPCG(1, 2)))
				if err != nil {
					b.Fatal(err)
				}
				return s
			}
			p := readyWith(o, text)
			req := core.Query{Request: core.Request{Model: "llama", Client: netip.MustParseAddr("192.0.2.7"), URI: "/v2/models/llama/generate"}, Affinity: "session-7"}
			out := core.Outcome{End: core.EndServed, TTFT: 200 * time.Millisecond, Took: 4 * time.Second, Prompt: 2000}
			now := epoch
			b.ReportAllocs()
			for b.Loop() {
				now = now.Add(time.Millisecond)
				l, refusal := p.Claim(now, req)
				if refusal != pool.Claimed {
					b.Fatal(refusal)
				}
				l.Done(now, out)
			}
		})
	}
}

// numbered returns n pods of the model llama in the notation of [pods], and their IDs.
func numbered(n, slots int) (text string, ids []core.PodID) {
	var all strings.Builder
	for i := range n {
		ids = append(ids, core.PodID(fmt.Sprintf("llama-%04d", i)))
		fmt.Fprintf(&all, "%s=llama:%d ", ids[i], slots)
	}
	return all.String(), ids
}

// setPrompt gives req a prompt whose first 48 blocks (14 kB) depend on system, and the rest on user.
func setPrompt(req *core.Query, system, user uint64, blocks int) {
	req.Prefix = req.Prefix[:0]
	for i := range uint64(blocks) {
		id := system
		if i >= 48 {
			id = user
		}
		hash := (id<<8 + i) * 0x2545f4914f6cdd1d
		req.Prefix = append(req.Prefix, (hash^hash>>29)*0x9e3779b97f4a7c15)
	}
	req.Blocks, req.Streams, req.PromptBytes = req.Prefix, true, prefix.Bytes(blocks)
}

// BenchmarkPoolSize measures all calls that one request makes to the pool, for 60 kB prompts.
func BenchmarkPoolSize(b *testing.B) {
	for _, c := range []struct {
		name string
		pool func(pods string) *pool.Pool
		fill func(req *core.Query, n uint64, ids []core.PodID)
	}{
		{"plain", ready, func(*core.Query, uint64, []core.PodID) {}},
		{"lora", ready, func(req *core.Query, _ uint64, ids []core.PodID) {
			req.Adapter, req.Pods = "sql", ids[len(ids)/2:]
		}},
		{"new-prompts", caching, func(req *core.Query, n uint64, _ []core.PodID) { setPrompt(req, n, n, 72) }},
		{"conversations", caching, func(req *core.Query, n uint64, _ []core.PodID) {
			setPrompt(req, 0, 1+n/4000*1000+n%1000, 69+int(n/1000%4)) // 1,000 at a time, of four turns each
		}},
	} {
		for _, size := range []int{10, 100, 1000} {
			b.Run(fmt.Sprint(c.name, "/", size), func(b *testing.B) {
				text, ids := numbered(size, 8)
				p, now, req := c.pool(text), epoch, core.Query{Request: core.Request{Model: "llama"}}
				out := core.Outcome{End: core.EndServed, TTFT: 200 * time.Millisecond, Took: 4 * time.Second, Prompt: 2000}
				b.ReportAllocs()
				for n := uint64(0); b.Loop(); n++ {
					now = now.Add(time.Millisecond)
					c.fill(&req, n, ids)
					p.CountArrival(req.Model)
					p.Check(req)
					p.ShouldDivert(now, req.Model)
					if req.Prefix != nil {
						p.CachedPrefix(now, req)
					}
					l, refusal := p.Claim(now, req)
					if refusal != pool.Claimed {
						b.Fatal(refusal)
					}
					l.RecordResult(now, &req.Request, pool.Served)
					l.Done(now, out)
				}
			})
		}
	}
}

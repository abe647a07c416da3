package prefix_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func request(prompt string) *core.Request {
	var h prefix.Hasher
	_, _ = h.Write([]byte(prompt))
	return &core.Request{Model: "llama", Prefix: h.Blocks()}
}

func TestHashesDoNotDependOnWriteSizes(t *testing.T) {
	prompt := bytes.Repeat([]byte("0123456789"), 1000)
	for _, size := range []int{1, 127, 128, 129, 4096} {
		var h prefix.Hasher
		for part := range slices.Chunk(prompt, size) {
			_, _ = h.Write(part)
		}
		if !slices.Equal(h.Blocks(), request(string(prompt)).Prefix) {
			t.Errorf("writes of %d bytes give other hashes", size)
		}
	}
}

func TestLongPromptsHaveFewBlocks(t *testing.T) {
	n := len(request(strings.Repeat("x", 1<<20)).Prefix)
	if covered := prefix.Bytes(n); n != 118 || covered < 1<<20*15/16 || covered > 1<<20 {
		t.Errorf("%d blocks cover %d bytes of 1 MiB", n, covered)
	}
}

func TestMatch(t *testing.T) {
	system, alice, bob := strings.Repeat("s", 512), strings.Repeat("a", 512), strings.Repeat("b", 512)
	var x prefix.Index
	x.Add(epoch, "one", request(system+alice))
	x.Add(epoch, "two", request(system+bob))
	adapter := request(system + alice)
	adapter.Adapter = "llama-sql"
	for _, c := range []struct {
		name, holder string
		req          *core.Request
		after        time.Duration
		want         int
	}{
		{"next turn", "one", request(system + alice + bob), 0, 1024},
		{"same system prompt", "two", request(system + alice + bob), 0, 512},
		{"other pod", "three", request(system + alice), 0, 0},
		{"same text after another start", "one", request(bob + alice), 0, 0},
		{"adapter", "one", adapter, 0, 0},
		{"before expiry", "one", request(system + alice), 29 * time.Minute, 1024},
		{"after expiry", "one", request(system + alice), 31 * time.Minute, 0},
	} {
		if got, continues := matched(x.Find(epoch.Add(c.after), c.holder, c.req)); got != c.want || continues != (got == 1024) {
			t.Errorf("%s: matched %d bytes (whole prompt: %v), want %d", c.name, got, continues, c.want)
		}
	}
}

func TestSharing(t *testing.T) {
	var here, there prefix.Index
	document := strings.Repeat("d", 1100)
	here.Add(epoch, "one", request(document+strings.Repeat("q", 200)))
	there.Merge(epoch, here.Unshared())
	if got, continues := matched(there.Find(epoch, "one", request(document+strings.Repeat("q", 900)))); got != 1280 || !continues {
		t.Errorf("the next turn matched %d bytes, want 1280", got)
	}
	if got, continues := matched(there.Find(epoch, "one", request(document+strings.Repeat("r", 200)))); got != 1024 || continues {
		t.Errorf("another question matched %d bytes, want 1024", got)
	}
	if len(here.Unshared())+len(there.Unshared()) > 0 {
		t.Error("keys are shared twice")
	}
	for range 5000 {
		here.Add(epoch, "one", request(document))
	}
	if n := len(here.Unshared()); n != 1024 {
		t.Errorf("%d keys wait to be shared, want the limit of 1024", n)
	}
}

func TestFindReportsAges(t *testing.T) {
	var x prefix.Index
	start := time.Unix(1_700_000_000, 0)
	x.Add(start, "a", &core.Request{Prefix: []uint64{1, 2, 3, 4}})
	x.Add(start.Add(30*time.Second), "a", &core.Request{Prefix: []uint64{1, 2, 7}})
	got := x.Find(start.Add(40*time.Second), "a", &core.Request{Prefix: []uint64{1, 2, 3, 4, 5}})
	want := prefix.Match{
		Whole: prefix.Sent{Bytes: prefix.Bytes(4), Age: 40 * time.Second}, Head: prefix.Sent{Bytes: prefix.Bytes(2), Age: 10 * time.Second}, Continues: true,
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOneSenderCannotEvictOtherConversations(t *testing.T) {
	slowtest.SkipSlow(t, "it computes at length in one goroutine")
	var x prefix.Index
	rng := rand.New(rand.NewPCG(1, 2))
	flood := func(now time.Time, tables int) {
		req := &core.Request{Key: "flood", Prefix: make([]uint64, 128)}
		for range tables << 20 / len(req.Prefix) {
			for i := range req.Prefix {
				req.Prefix[i] = rng.Uint64()
			}
			x.Add(now, "one", req)
		}
	}
	chat := request(strings.Repeat("a", 1024))
	chat.Key = "other"
	flood(epoch, 1)
	x.Add(epoch, "one", chat)
	flood(epoch.Add(time.Minute), 3)
	if got, continues := matched(x.Find(epoch.Add(time.Minute), "one", chat)); got != 1024 || !continues {
		t.Errorf("after a minute, %d bytes match", got)
	}
	flood(epoch.Add(3*time.Minute), 3)
	if got, continues := matched(x.Find(epoch.Add(3*time.Minute), "one", chat)); got == 1024 && continues {
		t.Error("old entries are spared too")
	}
}

func matched(m prefix.Match) (bytes int, continues bool) { return m.Whole.Bytes, m.Continues }

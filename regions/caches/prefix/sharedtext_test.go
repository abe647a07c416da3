package prefix_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// system ends with a block.
var system = strings.Repeat("s", prefix.Bytes(70))

// gateway sends all prompts to one pod.
type gateway struct {
	now   time.Time
	index prefix.Index
	table prefix.SharedTexts
}

func newGateway() *gateway { return &gateway{now: time.Unix(1e9, 0)} }

func sharedRequest(prompt string) *core.Request {
	var h prefix.Hasher
	_, _ = h.Write([]byte(prompt))
	return &core.Request{Model: "llama", PromptBytes: len(prompt), Prefix: h.Blocks()}
}

func (g *gateway) send(after time.Duration, prompt string) {
	g.now = g.now.Add(after)
	req := sharedRequest(prompt)
	g.table.Add(g.now, req, g.index.Find(g.now, "pod", req))
	g.index.Add(g.now, "pod", req)
}

func TestOnlyTextOfSeveralConversationsIsShared(t *testing.T) {
	for name, c := range map[string]struct {
		ownText  func(i int) string
		isShared bool
	}{
		"one conversation":           {func(i int) string { return strings.Repeat("a", 5000*i) }, false},
		"one with short turns":       {func(i int) string { return strings.Repeat("a", 20*i) }, false},
		"two conversations":          {func(i int) string { return strings.Repeat(fmt.Sprint(i%2), 5000*(1+i)) }, true},
		"long questions":             {func(i int) string { return strings.Repeat(fmt.Sprint(i, " "), 3000) }, true},
		"questions within one block": {func(i int) string { return fmt.Sprint(i) }, true},
		"identical prompts":          {func(int) string { return "" }, true},
	} {
		g := newGateway()
		const prompts = 30
		for i := range prompts {
			g.send(time.Second, system+c.ownText(i))
		}
		req := sharedRequest(system + c.ownText(prompts))
		switch bytes, uses := g.table.Find(g.now, req, req.PromptBytes); {
		case c.isShared && (bytes != len(system) || uses < 6), !c.isShared && bytes > 0:
			t.Errorf("%s: %d bytes have %.1f uses", name, bytes, uses)
		}
		req.Adapter = "sql"
		if bytes, _ := g.table.Find(g.now, req, req.PromptBytes); bytes > 0 {
			t.Errorf("%s: an adapter shares %d bytes", name, bytes)
		}
	}
}

func TestManyRareTextsDoNotHideACommonOne(t *testing.T) {
	g := newGateway()
	for i := range 20_000 {
		for range 4 {
			g.send(0, fmt.Sprintf("%200d", i)[72:])
		}
		if i > 10_000 && i%100 == 0 {
			g.send(0, system)
		}
	}
	if _, uses := g.table.Find(g.now, sharedRequest(system), len(system)); uses < 50 {
		t.Errorf("%.0f of 99 uses are counted", uses)
	}
}

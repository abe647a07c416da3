package proxy

import (
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

func TestWhichAttemptsCountAgainstAPod(t *testing.T) {
	failed := meter.Attempt{To: "a", End: core.EndFailed, Status: 500, Error: "ECC"}
	for name, c := range map[string]struct {
		keys      string // one for each letter
		tries     []meter.Attempt
		isFailing bool
	}{
		"served by another pod":    {"x", []meter.Attempt{failed, {To: "b", End: core.EndServed}}, true},
		"served by another region": {"x", []meter.Attempt{failed, {To: "eu", End: core.EndServed, Spilled: true}}, true},
		"two keys":                 {"xy", []meter.Attempt{failed}, true},
		"one key":                  {"x", []meter.Attempt{failed}, false},
		"rejected by another pod":  {"x", []meter.Attempt{failed, {To: "b", End: core.EndServed, Status: 400}}, false},
		"failed everywhere":        {"xy", []meter.Attempt{failed, {To: "b", End: core.EndFailed}}, false},
		"invalid":                  {"xy", []meter.Attempt{{To: "a", End: core.EndServed, Status: 400}}, false},
		"a full pod":               {"xy", []meter.Attempt{{To: "a", End: core.EndNotStarted, Status: 503}}, false},
	} {
		const seconds = 60
		p, now := new(Proxy), time.Unix(1e9, 0)
		for range seconds {
			now = now.Add(time.Second)
			for _, key := range c.keys {
				x := &exchange{proxy: p, req: core.Query{Request: core.Request{Key: string(key)}}, account: &meter.Account{Arrived: now}}
				x.account.Attempts = append(x.account.Attempts, c.tries...)
				x.judgeAttempts()
				x.judgeAttempts() // as for a fallback model
			}
		}
		got := p.podErrors.Failing(now)
		if (len(got) > 0) != c.isFailing {
			t.Errorf("%s: got %+v", name, got)
		}
		for _, f := range got {
			if f.Pod != "a" || f.Failed != seconds {
				t.Errorf("%s: got %+v", name, f)
			}
		}
	}
}

func FuzzErrorLine(f *testing.F) {
	f.Add([]byte(`{"error":{"message":"a\u001b\n"}}`))
	f.Add([]byte("\xff" + strings.Repeat("é", 200)))
	f.Fuzz(func(t *testing.T, body []byte) {
		got := errorLine(body)
		if len(got) > maxErrorText || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("got %q", got)
		}
	})
}

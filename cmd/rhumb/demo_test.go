package main

import (
	"context"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

func TestDemoCommands(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	l := layout.Layout{Net: layout.Random().Net, Port: 28080}
	at := []string{"demo", "--net", l.Net.String(), "--port", "28080"}
	ctx, stop := context.WithCancel(context.Background())
	var out, errs strings.Builder
	done := make(chan int, 1)
	go func() { done <- run(ctx, at, &out, &errs) }()

	rhumbtest.Eventually(t, 30*time.Second, func() bool {
		code, _, _ := rhumb(t, append(at, "weather", "--delay", "1ms", "--loss", "1")...)
		return code == exitOK
	}, "the demo accepts commands")
	if code, _, stderr := rhumb(t, append(at, "lose", "mars")...); code != exitUsage || !strings.Contains(stderr, "must be one of [us-east eu-west ap-northeast]") {
		t.Errorf("lose mars: exit %d, %s", code, stderr)
	}
	if code, _, stderr := rhumb(t, at...); code != exitUsage || !strings.Contains(stderr, "address in use") || !strings.Contains(stderr, "--net") {
		t.Errorf("second demo on the same addresses: exit %d, %s", code, stderr)
	}
	explain := []string{"explain", "81.2.69.1", "llama", "--admin", l.Admin(0).String()}
	sendsToEurope := regexp.MustCompile(`(?m)^REGION.*\neu-west`).MatchString
	rhumbtest.Eventually(t, 30*time.Second, func() bool {
		_, out, _ := rhumb(t, explain...)
		return sendsToEurope(out)
	}, "London is sent to eu-west")
	drillDown(t, l)
	if code, _, stderr := rhumb(t, append(at, "lose", "eu-west")...); code != exitOK || stderr != "" {
		t.Errorf("lose eu-west: exit %d, %s", code, stderr)
	}
	if code, out, _ := rhumb(t, explain...); code != exitOK || sendsToEurope(out) {
		t.Errorf("directly after the loss: exit %d, %s", code, out)
	}
	stop()
	if code := <-done; code != exitOK || errs.String() != "" {
		t.Errorf("exit %d, %s", code, errs.String())
	}
	if !strings.HasPrefix(out.String(), "Dashboard: http://127.") || !strings.Contains(out.String(), "dig @") {
		t.Errorf("no welcome:\n%s", out.String())
	}
}

// drillDown follows a request without a key through the demo's regions, and exports the demo as a drill.
func drillDown(t *testing.T, l layout.Layout) {
	t.Helper()
	admin := " --admin " + l.Admin(0).String()
	expectOutput(t, "status pods --model mistral"+admin, `(?s)eu-west +eu-west-0 +mistral +serving .* \d+% .*us-east +us-east-0`)
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+l.Gateway(2).String()+"/v2/models/mistral/generate",
			strings.NewReader(`{"text_input":"a private prompt","max_tokens":1}`))
		req.Header.Set("X-Request-Id", "spilled")
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			return false
		}
		defer res.Body.Close()
		_, err = io.Copy(io.Discard, res.Body)
		return err == nil && res.StatusCode == http.StatusOK
	}, "ap-northeast spills a request over")
	expectOutput(t, "requests spilled"+admin, `(?s)Region: +ap-northeast\n.*Key: +anonymous\n.* region [a-z-]+ +served\n.*spilled over from ap-northeast.*-\d +served`)
	if _, out, _ := rhumb(t, strings.Fields("requests spilled -o json"+admin)...); strings.Contains(out, "private") {
		t.Errorf("the prompt is shown: %s", out)
	}
	expectOutput(t, "status latency"+admin, `mistral +ap-northeast +\d+ +\d+ +[1-9]`)
	expectOutput(t, "drill export"+admin, `(?s)name: "us-east".*pods: 3, slots: [1-8]\b.*do: lose-region`)
}

func TestDemoInvalidFlags(t *testing.T) {
	for args, want := range map[string]string{
		"demo --net 10.0.0.0/16":            "must be a loopback /16",
		"demo --net fish":                   "fish",
		"demo --port 80":                    "must be 3804 to",
		"demo --check --failover 3":         "mutually exclusive",
		"demo --check --log chatty":         "chatty",
		"demo --port 28081 heal eu-west":    "cannot reach a demo",
		"demo --port 28081 crash eu-west x": "want its number or name",
		"demo --failover 0":                 "must be at least 1",
		"demo weather --loss 200":           "0 to 100 percent",
	} {
		code, _, stderr := rhumb(t, strings.Fields(args)...)
		wantCode := exitUsage
		if want == "cannot reach a demo" {
			wantCode = exitFailed
		}
		if code != wantCode || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d, %s", args, code, stderr)
		}
	}
}

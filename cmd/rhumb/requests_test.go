package main

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestRequestsOnOneMachine(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	token := createKey(t, "alice")
	s, _ := startServe(t, "--backend", chatBackend(t))
	chatStatus(t, http.DefaultClient, s.URL, "wrong")
	chatStatus(t, http.DefaultClient, s.URL, token)
	expectOutput(t, "requests --errors", `OUTCOME\n.* refused: unauthorized \(401\)\n$`)
	expectOutput(t, "requests --slowest --key alice", `OUTCOME\n.* alice +m +local +localhost:\d+ .* served\n$`)
	expectOutput(t, "status latency --model m", `\nm +local +1 +0 +0 +- +- +- +[\d.]+m?s`)
	expectOutput(t, "status errors --model m", `^no errors since`)
	expectOutput(t, "status errors --model typo", `^no requests since`)
	_, list, _ := rhumb(t, "requests", "--key", "alice")
	id := strings.Fields(strings.Split(list, "\n")[1])[0]
	expectOutput(t, "request "+id, `(?s)Key: +alice\n.*400 input.* receive .* first-output +localhost:\d+.* served\n$`)

	for args, want := range map[string]struct {
		code int
		text string
	}{
		"requests unknown":          {exitFailed, "no record of request unknown"},
		"requests <id>":             {exitUsage, "is not a request ID"},
		"requests --limit 501":      {exitUsage, "from 1 to 500"},
		"status errors --since 60m": {exitOK, ""},
		"status errors --since 61m": {exitOK, "only the last hour"},
		"status errors --since 0m":  {exitUsage, "not in the past"},
		"status pods --region mars": {exitUsage, "this agent is in region local"},
	} {
		if code, _, errs := rhumb(t, strings.Fields(args)...); code != want.code || !strings.Contains(errs, want.text) {
			t.Errorf("%s: exit %d, %s", args, code, errs)
		}
	}
}

func TestRequestSaysWhyItLeftItsRegion(t *testing.T) {
	r := usage.Request{Steps: []usage.Step{{Region: "us", Why: "faster-batch"}, {Region: "tokyo", Why: "of-a-later-release"}}}
	want := "Left for:  us, because its pods were faster or ran fewer requests\nLeft for:  tokyo, because of-a-later-release"
	if got := describeRequest(&r); !strings.Contains(got, want) {
		t.Errorf("got %s", got)
	}
}

func TestRequestDidNotLeaveForARegionThatGaveItBack(t *testing.T) {
	got := describeRequest(&usage.Request{Steps: []usage.Step{{Region: "us", Why: "shorter-wait", Result: "not-started"}}})
	if want := "Tried:     us, because the request was expected to wait less there; it did not start the request"; !strings.Contains(got, want) {
		t.Errorf("got %s", got)
	}
}

func TestRequestShowsTheTimesThatWereCompared(t *testing.T) {
	const second = usage.Duration(time.Second)
	path := requestPath{Requests: []usage.Request{{Steps: []usage.Step{{Region: "us"}}, Compared: []usage.Estimate{
		{Region: "eu", Total: 9 * second, Wait: 5 * second, Generation: 4 * second},
		{Region: "tokyo", Excluded: "no-slot"},
	}}}}
	got := strings.Join(strings.Fields(path.String()), " ")
	if want := "EVICTION MARGIN eu 9s 5s - - 4s - - - tokyo no-slot"; !strings.Contains(got, want) {
		t.Errorf("got %s", got)
	}
}

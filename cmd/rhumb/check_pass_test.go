package main

import (
	"crypto/tls"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/checkpass"
)

func TestOperatorsChecksNeedNoKeyAndCountNowhere(t *testing.T) {
	withTutorialFleet(t, func(l *lifecycle, us, eu, _ *testMachine) {
		l.mustRun(us, "keys revoke default")
		op := issuer{as: scaffold.Dir(home.DefaultFleetDir).Keys().Operator()}
		operator, err := op.identity()
		l.must(err)
		client := &http.Client{Transport: &http.Transport{
			DialContext: l.network.dialerOf(us.addr), TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true,
		}}
		expect := func(path, pass string, want int) {
			l.t.Helper()
			r, _ := http.NewRequestWithContext(l.t.Context(), http.MethodPost, "https://"+eu.addr.String()+":443"+path, strings.NewReader(`{"model":"llama","prompt":"hi"}`))
			r.Header.Set(checkpass.Header, pass)
			res, err := client.Do(r)
			l.must(err)
			if _ = res.Body.Close(); res.StatusCode != want {
				l.t.Errorf("%s: got %s, want %d", path, res.Status, want)
			}
		}
		for range 5 {
			expect("/v2/models/llama/generate", checkpass.Issue(operator, "eu", "llama", time.Now()), http.StatusNotImplemented)
			pass := checkpass.Issue(operator, "eu", "llama", time.Now())
			expect("/v1/completions", pass, http.StatusOK)
			expect("/v1/completions", checkpass.Issue(operator, "eu", "other", time.Now()), http.StatusForbidden)
			<-time.After(time.Second)
		}
		if status := l.mustRun(us, "status").stdout; strings.Contains(status, "fail") {
			l.t.Errorf("the checks raise an alarm:\n%s", status)
		}
		l.expectOutput(us, "status errors", exitOK, "no ")
		if bill := l.mustRun(us, "usage").stdout; strings.Contains(bill, "llama") {
			l.t.Errorf("the checks are billed:\n%s", bill)
		}
		expect("/v1/completions", "forged", http.StatusUnauthorized)
		expect("/v1/completions", checkpass.Issue(operator, "us", "llama", time.Now()), http.StatusUnauthorized)
		pass := checkpass.Issue(operator, "eu", "llama", time.Now())
		expect("/v1/completions", pass, http.StatusOK)
		expect("/v1/completions", pass, http.StatusUnauthorized)
	})
}

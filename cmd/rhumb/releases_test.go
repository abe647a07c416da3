package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestOnlyARevocationPassesAnOlderMember(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	mustRun(t, "", "keygen", "fleet", "--out", dir)
	mustRun(t, "", "keygen", "operator", "alice", "--fleet", "fleet.pem", "--fleet-key", "fleet.key", "--out", dir)
	file := filepath.Join(dir, "access.yaml")
	if err := os.WriteFile(file, []byte("keys: [{id: k}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	var submitted atomic.Int32
	director := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == overviewPath:
			fmt.Fprint(w, `{"director":"ns1","members":[{"name":"ns1","version":"v8","generation":9},{"name":"eu/a","version":"v7"}]}`)
		case r.Method == http.MethodPost:
			submitted.Add(1)
			fallthrough
		case r.URL.Path == "/api/v1/coverage": // the agent takes no changes
			fmt.Fprint(w, `{"changes":"new","agents":[{"agent":"eu/a","region":"eu","live":true}]}`)
		default:
			fmt.Fprint(w, `{"member":"ns1"}`)
		}
	}))
	defer director.Close()
	target := " --as alice --wait 200ms --admin " + director.URL

	for _, line := range []string{
		"keys create k", "keys disable k", "keys rotate k", "teams set lab", "teams remove lab", "prices set m --input 1 --output 1",
		"routes set a m", "routes remove a", "apply " + file, "apply --dry-run " + file, "changes resign",
	} {
		if code, _, errs := rhumb(t, strings.Fields(line+target)...); code != exitFailed || !strings.Contains(errs, "upgrade and restart eu/a") {
			t.Errorf("%s: exit %d, %s", line, code, errs)
		}
	}
	if submitted.Load() != 0 {
		t.Fatal("a refused change was submitted")
	}
	code, _, errs := rhumb(t, strings.Fields("keys revoke k"+target)...)
	if submitted.Load() != 1 || code != exitFailed || !strings.Contains(errs, "eu/a did not apply it") {
		t.Errorf("a revocation: %d submissions, exit %d, %s", submitted.Load(), code, errs)
	}
}

package main

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// A game day must not replace or remove other operators' overrides, and must report an unreachable
// director.
func TestGameDayKeepsOtherOverrides(t *testing.T) {
	theirs := override.Standing{
		Holds: []override.Override{{Do: override.Drain, Region: "eu", Owner: "bob", Reason: "new GPUs", At: 1}},
		Lost:  []override.Lost{{Override: override.Override{Do: override.Weight, Region: "eu", Weight: 100, Owner: "eve", Reason: "a test", At: 1}}},
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("%s %s", r.Method, r.URL)
		}
		if err := json.NewEncoder(w).Encode(theirs); err != nil {
			t.Error(err)
		}
	}))
	defer s.Close()
	c, err := adminclient.New(adminclient.Options{Address: s.URL})
	if err != nil {
		t.Fatal(err)
	}
	f := newRealFleet(&issuer{}, newDrillRun(), c, time.Minute)
	for o, want := range map[gameday.Order]string{
		{Do: simulations.Drain, Region: "eu"}:              "an override already exists: drain eu, by bob: new GPUs",
		{Do: simulations.Weight, Region: "eu", Share: 500}: "an override already exists: weight eu 10%, by eve: a test",
	} {
		if err := f.Order(t.Context(), o, time.Minute); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", o, err, want)
		}
		if err := f.Lift(t.Context(), o); err != nil {
			t.Errorf("end of %s: %v", o, err)
		}
	}
	s.Close()
	if err := f.Order(t.Context(), gameday.Order{Do: simulations.Drain, Region: "eu"}, time.Minute); err == nil || !strings.Contains(err.Error(), "cannot reach the admin API") {
		t.Errorf("unreachable director: %v", err)
	}
}

// TestTarget verifies that --target accepts only one drill, without destructive faults.
func TestTarget(t *testing.T) {
	for want, args := range map[string][]string{
		"--target takes one drill":             {"region-loss", "drain-under-load"},
		"cannot be combined with --live":       {"region-loss", "--live"},
		"lose-region would harm real clients;": {"region-loss"},
	} {
		code, stdout, stderr := rhumb(t, append([]string{"drill", "run", "--target", "127.0.0.1:1"}, args...)...)
		if code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: exit %d, %q, %q; want %q", args, code, stdout, stderr, want)
		}
	}
}

func TestGameDayFindsStoredCredentials(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("RHUMB_HOME", dir)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = w.Write([]byte("{}"))
	})
	own := httptest.NewTLSServer(handler)
	defer own.Close()
	other := httptest.NewServer(handler)
	defer other.Close()
	stored := home.Context{Source: "join", Admin: []string{own.URL}, TokenFile: filepath.Join(dir, "token"), CAFile: filepath.Join(dir, "tls-ca.crt")}
	day := filepath.Join(dir, "day.yaml")
	for file, data := range map[string][]byte{
		stored.TokenFile: []byte("secret"),
		stored.CAFile:    pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate().Raw}),
		day:              []byte("timeline: [{at: 30s, do: drain, region: us}]"),
	} {
		if err := os.WriteFile(file, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := stored.Save(); err != nil {
		t.Fatal(err)
	}
	for target, getsToken := range map[string]bool{own.URL: true, other.URL: false} {
		if code, _, stderr := rhumb(t, "drill", "run", day, "--target", target); (code == 0) != getsToken {
			t.Errorf("%s: exit %d: %s", target, code, stderr)
		}
	}
	ask, err := (&canary{url: own.URL, key: stored.TokenFile}).newSender(filepath.Join(dir, "fleet.pem"))
	if err != nil {
		t.Fatal(err)
	}
	if a := ask(t.Context()); a.Err != nil {
		t.Errorf("a probe does not trust the fleet's CA: %v", a.Err)
	}
}

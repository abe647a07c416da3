package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

func TestAdminCommandsUseTheStoredContext(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	// Each director names its region after itself and the token that it received.
	director := func(name string) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `[{"id":"%s(%s)"}]`, name, r.Header.Get("Authorization"))
		}))
		t.Cleanup(s.Close)
		return s
	}
	const down = "127.0.0.1:0" // nothing can listen on this port
	stored, other, token := director("stored"), director("other"), filepath.Join(dir, "token")
	if err := os.WriteFile(token, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := home.Context{Admin: []string{down, stored.URL}, TokenFile: token, Operator: filepath.Join(dir, "ana")}
	if err := c.Save(); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"status":                                      "stored(Bearer secret)",
		"status --admin " + stored.URL:                "stored(Bearer secret)",
		"status --admin " + other.URL:                 "other()",
		"drain eu --reason test":                      "--as " + c.Operator,
		"drain eu --reason test --admin " + other.URL: "--as NAME is required",
	} {
		if _, out, errs := rhumb(t, strings.Fields(args)...); !strings.Contains(out+errs, want) {
			t.Errorf("%s: want %q, got %q, %q", args, want, out, errs)
		}
	}
	c.Admin = []string{down}
	if err := c.Save(); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := rhumb(t, "status"); code != exitFailed || !strings.Contains(errs, "context.json") {
		t.Errorf("the error does not say where the address is from: exit %d, %q", code, errs)
	}
}

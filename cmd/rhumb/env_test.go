package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAdminSettingsFromEnvironment(t *testing.T) {
	director := func(region string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") != "Bearer secret" {
				w.WriteHeader(http.StatusUnauthorized)
			} else if r.URL.Path == "/api/v1/regions" {
				fmt.Fprintf(w, `[{"id":%q}]`, region)
			}
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	t.Setenv("RHUMB_ADMIN", director("from-env"))
	t.Setenv("RHUMB_TOKEN", "secret")
	if code, out, errs := rhumb(t, "status"); code != exitOK || !strings.Contains(out, "from-env") {
		t.Errorf("without a flag: exit %d, %q, %q", code, out, errs)
	}
	if code, out, errs := rhumb(t, "status", "--admin", director("from-flag")); code != exitOK || !strings.Contains(out, "from-flag") {
		t.Errorf("with a flag: exit %d, %q, %q", code, out, errs)
	}
	t.Setenv("RHUMB_TOKEN_FILE", "missing.token")
	if code, _, errs := rhumb(t, "status"); code != exitUsage || !strings.Contains(errs, "missing.token") {
		t.Errorf("with a token file: exit %d, %q", code, errs)
	}
}

// An operator's shell also starts daemons, which reject variables that look like misspelled settings.
func TestClientVariablesAreNotSettings(t *testing.T) {
	for _, name := range []string{"RHUMB_ADMIN", "RHUMB_TOKEN", "RHUMB_TOKEN_FILE", "RHUMB_CA_FILE", "RHUMB_OPERATOR", "RHUMB_FLEET", "RHUMB_HOME"} {
		t.Setenv(name, "x")
	}
	if code, out, errs := rhumb(t, "check", "config", "../../deploy/director.yaml", "--skip-files"); code != exitOK || strings.Contains(out+errs, "RHUMB_") {
		t.Errorf("exit %d, %q, %q", code, out, errs)
	}
}

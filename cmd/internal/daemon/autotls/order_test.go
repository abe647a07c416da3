package autotls

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// strictAuthority accepts one external account binding, and responds to orders for its profile with a rate limit.
type strictAuthority struct{ registered atomic.Bool }

func (a *strictAuthority) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var signed struct{ Payload string }
	_ = json.NewDecoder(r.Body).Decode(&signed)
	payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
	has := func(text string) bool { return strings.Contains(string(payload), text) }
	refuse := func(status int, kind string) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, `{"type": "urn:ietf:params:acme:error:%s"}`, kind)
	}
	w.Header().Set("Replay-Nonce", "bm9uY2U")
	w.Header().Set("Content-Type", "application/json")
	switch {
	case r.Method != http.MethodPost:
		_, _ = fmt.Fprintf(w, `{"newNonce": %[1]q, "newAccount": %[1]q, "newOrder": %[1]q, "meta": {"profiles": {"short": ""}}}`, "http://"+r.Host)
	case has(`"profile":"short"`):
		w.Header().Set("Retry-After", "7200")
		refuse(http.StatusTooManyRequests, "rateLimited")
	case has("identifiers"):
		refuse(http.StatusBadRequest, "invalidProfile")
	case has(`"onlyReturnExisting":true`) && a.registered.Load(), has(`"externalAccountBinding":{`) && !a.registered.Swap(true):
		w.Header().Set("Location", "http://"+r.Host+"/account")
		w.Header().Set("Retry-After", "9999") // not an error, so it must be ignored
		_, _ = fmt.Fprint(w, `{"status": "valid"}`)
	default:
		refuse(http.StatusForbidden, "externalAccountRequired")
	}
}

func writeKey(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "eab.key")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestBindingProfileAndRateLimit(t *testing.T) {
	server := httptest.NewServer(new(strictAuthority))
	defer server.Close()
	_, account, err := newKey()
	if err != nil {
		t.Fatal(err)
	}
	c := newClient(Options{Directory: server.URL, EABKeyFile: writeKey(t, "c2VjcmV0IQ==\n")})
	for _, step := range []struct {
		keyID, profile, want string
		wait                 time.Duration
	}{
		{"", "", "set acme.eab_key_id", 0},
		{"kid", "short", "rateLimited", 2 * time.Hour},
		{"kid", "", "invalidProfile", 0},
	} {
		c.opts.EABKeyID = step.keyID
		c.opts.Profile = step.profile
		_, _, err := c.order(t.Context(), account, GatewayNames("z.test", "eu"), nil, nil)
		if !strings.Contains(fmt.Sprint(err), step.want) || c.retryAfter() != step.wait {
			t.Errorf("%+v: got %v and a wait of %v", step, err, c.retryAfter())
		}
	}
}

func TestAMalformedBindingKeyIsNotQuoted(t *testing.T) {
	if _, err := ReadEABKey(writeKey(t, "KEY=c2VjcmV0")); err == nil || strings.Contains(err.Error(), "c2VjcmV0") {
		t.Errorf("got %v", err)
	}
}

func FuzzRetryAfter(f *testing.F) {
	known := map[string]time.Duration{
		"": 0, "-1": 0, "soon": 0, "90": 90 * time.Second, "4000000000": maxRetryAfter,
		"Thu, 01 Jan 2026 13:00:00 GMT": time.Hour, "Thu, 01 Jan 2026 11:00:00 GMT": 0,
	}
	for value := range known {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		got := parseRetryAfter(value, time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC))
		if want, ok := known[value]; ok && got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
		if got < 0 || got > maxRetryAfter {
			t.Errorf("%q: %v is out of bounds", value, got)
		}
	})
}

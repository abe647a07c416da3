package adminclient

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, name string, b []byte) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// daemon is a fake admin API.
func daemon(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get("Authorization") != "Bearer secret":
		http.Error(w, "send the admin token", http.StatusUnauthorized)
	case r.URL.Path == "/busy":
		w.WriteHeader(http.StatusConflict)
		_, _ = w.Write([]byte(`{"error":"not yet"}`))
	case r.URL.Path == "/page":
		_, _ = w.Write([]byte(`<html>`))
	case r.URL.Path == "/ok" && r.Header.Get("Content-Type") == "application/json":
		_, _ = w.Write([]byte(`{"method":"` + r.Method + `"}`))
	default:
		http.NotFound(w, r)
	}
}

func TestCalls(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(daemon))
	defer s.Close()
	ca := write(t, "ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
	c, err := New(Options{Address: s.URL, TokenFile: write(t, "token", []byte("secret\n")), CAFile: ca})
	if err != nil {
		t.Fatal(err)
	}
	var out struct{ Method string }
	if err := c.Get(t.Context(), "/ok", &out); err != nil || out.Method != http.MethodGet {
		t.Errorf("get: %+v, %v", out, err)
	}
	if err := c.Post(t.Context(), "/ok", 7, &out); err != nil || out.Method != http.MethodPost {
		t.Errorf("post: %+v, %v", out, err)
	}
	for path, want := range map[string]string{"/busy": "not yet", "/page": "is it a Rhumb admin API?", "/none": "is it a director's admin API?"} {
		err := c.Get(t.Context(), path, &out)
		if err == nil || !strings.Contains(err.Error(), want) || IsRetryable(err) != (path == "/busy") {
			t.Errorf("%s: %v, retryable %v", path, err, IsRetryable(err))
		}
	}
	c.token = ""
	if err := c.Get(t.Context(), "/ok", &out); err == nil || !strings.Contains(err.Error(), "--token-file") {
		t.Errorf("without a token: %v", err)
	}
	for address, want := range map[string]string{s.URL: "--ca-file", strings.TrimPrefix(s.URL, "https://"): "--admin " + s.URL} {
		c, err := New(Options{Address: address})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Get(t.Context(), "/ok", &out); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", address, err, want)
		}
	}
	s.Close()
	if err := c.Get(t.Context(), "/ok", &out); err == nil || !strings.Contains(err.Error(), "cannot reach the admin API") {
		t.Errorf("without a daemon: %v", err)
	}
}

// The token must never cross a network in plain text.
func TestTokenRequiresTLS(t *testing.T) {
	token := write(t, "token", []byte("secret"))
	for address, ok := range map[string]bool{
		"127.0.0.1:8088": true, "[::1]:8088": true, "https://ns1.example.com:8088": true, "192.0.2.1:8088": false, "http://ns1.example.com": false, "http://127.evil.example": false,
	} {
		if _, err := New(Options{Address: address, TokenFile: token}); (err == nil) != ok {
			t.Errorf("%s: %v", address, err)
		}
	}
	for what, o := range map[string]Options{
		"no such token": {Address: "127.0.0.1:1", TokenFile: "/none"}, "no such certificate": {Address: "127.0.0.1:1", CAFile: "/none"}, "no certificate": {Address: "127.0.0.1:1", CAFile: token},
	} {
		if _, err := New(o); err == nil {
			t.Errorf("%s: passed", what)
		}
	}
}

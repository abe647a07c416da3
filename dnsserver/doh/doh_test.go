package doh

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestServe(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		Serve(w, r, func(query []byte) []byte {
			if string(query) == "silence" {
				return nil
			}
			return append([]byte("reply to "), query...)
		})
	}))
	defer s.Close()
	in := base64.RawURLEncoding.EncodeToString
	tests := []struct {
		method, query, kind, body string
		status                    int
		reply                     string
	}{
		{"GET", "?dns=" + in([]byte("\x00\xff>?")), "", "", 200, "reply to \x00\xff>?"},
		{"POST", "", mediaType, "query", 200, "reply to query"},
		{"POST", "", mediaType, "silence", 503, ""},
		{"GET", "", "", "", 400, ""},
		{"GET", "?dns=a+b", "", "", 400, ""},
		{"GET", "?dns=" + in(make([]byte, maxQuerySize+1)), "", "", 400, ""},
		{"POST", "", "text/plain", "query", 415, ""},
		{"POST", "", mediaType, strings.Repeat("x", maxQuerySize+1), 413, ""},
		{"PUT", "", mediaType, "query", 405, ""},
	}
	for _, test := range tests {
		req, err := http.NewRequestWithContext(t.Context(), test.method, s.URL+Path+test.query, strings.NewReader(test.body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", test.kind)
		res, err := s.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		_ = res.Write(&text)
		_ = res.Body.Close()
		if res.StatusCode != test.status || !strings.Contains(text.String(), test.reply) || (test.status == 200) != (res.Header.Get("Content-Type") == mediaType) {
			t.Errorf("%s %.20s %.10s: %s", test.method, test.query, test.body, &text)
		}
	}
}

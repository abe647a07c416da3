package etag

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

// direct passes requests to a handler, and counts the bytes of the response bodies.
type direct struct {
	handler http.Handler
	sent    int
}

func (d *direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	d.handler.ServeHTTP(w, r)
	d.sent += w.Body.Len()
	return w.Result(), nil
}

func TestOnlyChangesAreSent(t *testing.T) {
	var status int
	var content string
	untagged := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, content)
	})
	tagged, server := Handler(untagged), &direct{}
	client := &http.Client{Transport: &Transport{Next: server}}
	for _, step := range []struct {
		name, path, content string
		handler             http.Handler
		status, read, sent  int
	}{
		{"first", "/a", "one", tagged, 200, 9, 3},
		{"unchanged", "/a", "one", tagged, 200, 9, 0},
		{"failed", "/a", "one", tagged, 400, 9, 3},
		{"older server", "/a", "one", untagged, 200, 9, 3},
		{"changed, and read in part", "/a", "two", tagged, 200, 1, 3},
		{"changed", "/a", "two", tagged, 200, 9, 3},
		{"unchanged again", "/a", "two", tagged, 200, 9, 0},
		{"another path", "/b", "two", tagged, 200, 9, 3},
	} {
		status, content, *server = step.status, step.content, direct{handler: step.handler}
		resp, err := client.Get("http://agent" + step.path)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(io.LimitReader(resp.Body, int64(step.read)))
		if err != nil || resp.StatusCode != status || string(got) != content[:min(step.read, len(content))] || server.sent != step.sent {
			t.Errorf("%s: status %d, body %q, error %v, %d bytes sent", step.name, resp.StatusCode, got, err, server.sent)
		}
	}
}

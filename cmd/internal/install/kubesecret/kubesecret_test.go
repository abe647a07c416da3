package kubesecret

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/fstest"
)

func TestCreateNeverReplaces(t *testing.T) {
	for _, c := range []struct {
		status          int
		reason          string
		created, failed bool
	}{
		{http.StatusCreated, "", true, false},
		{http.StatusConflict, "AlreadyExists", false, false},
		{http.StatusConflict, "Conflict", false, true}, // as from a ResourceQuota
		{http.StatusForbidden, "Forbidden", false, true},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var secret struct {
				Metadata struct{ Name string }
				Data     map[string][]byte
			}
			err := json.NewDecoder(r.Body).Decode(&secret)
			got := fmt.Sprintf("%s %s %s %s", r.Method, r.URL.Path, secret.Metadata.Name, secret.Data)
			if got != "POST /api/v1/namespaces/n/secrets s map[pepper:black]" {
				t.Errorf("got %s (error: %v)", got, err)
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(c.status)
			fmt.Fprintf(w, `{"apiVersion":"v1","kind":"Status","status":"Failure","reason":%q,"code":%d}`, c.reason, c.status)
		}))
		t.Cleanup(server.Close)
		client := &Client{server: server.URL, http: server.Client()}
		created, err := client.Create(t.Context(), "n", "s", fstest.MapFS{"pepper": {Data: []byte("black")}})
		if created != c.created || (err != nil) != c.failed {
			t.Errorf("%d %s: got %v, %v", c.status, c.reason, created, err)
		}
	}
}

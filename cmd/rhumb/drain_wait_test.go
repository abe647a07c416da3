package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
)

// TestAwaitEmpty: who waits for a region to be empty is not told so while it has requests, nor
// once somebody else has ended the drain.
func TestAwaitEmpty(t *testing.T) {
	const drained = `{"holds":[{"do":"drain","region":"eu-west","owner":"alice"}]}`
	for _, c := range []struct {
		name   string
		orders []string // from one look to the next
		left   []int
		want   string // in the error; none if empty
	}{
		{"it becomes empty", []string{drained, drained}, []int{1, 0}, ""},
		{"the drain is ended", []string{drained, `{"holds":[]}`}, []int{1, 0}, "not drained any more"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			looks := 0
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				answer := `{"ttl_ms":0}`
				switch now := min(looks, len(c.left)-1); r.URL.Path {
				case "/api/v1/regions":
					answer = fmt.Sprintf(`[{"id":"eu-west","models":[{"in_flight":%d}]}]`, c.left[now])
				case overridesPath:
					answer = c.orders[now]
					looks++
				}
				_, _ = fmt.Fprint(w, answer)
			}))
			defer srv.Close()
			director, err := client.New(client.Options{Address: strings.TrimPrefix(srv.URL, "http://")})
			if err != nil {
				t.Fatal(err)
			}
			err = awaitEmpty(t.Context(), &cobra.Command{}, director, "eu-west")
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
			if looks != len(c.left) {
				t.Errorf("%d looks, want %d", looks, len(c.left))
			}
		})
	}
}

// TestAwaitEmptySaysWhen: whose time to wait is over learns when the last request is expected to end.
func TestAwaitEmptySaysWhen(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `{"ttl_ms":0}`
		switch r.URL.Path {
		case "/api/v1/regions":
			answer = `[{"id":"eu-west","empty_in_ms":90000,"models":[{"in_flight":3}]}]`
		case overridesPath:
			answer = `{"holds":[{"do":"drain","region":"eu-west","owner":"alice"}]}`
			cancel()
		}
		_, _ = fmt.Fprint(w, answer)
	}))
	defer srv.Close()
	director, err := client.New(client.Options{Address: strings.TrimPrefix(srv.URL, "http://")})
	if err != nil {
		t.Fatal(err)
	}
	err = awaitEmpty(ctx, &cobra.Command{}, director, "eu-west")
	if err == nil || !strings.Contains(err.Error(), "3 requests left; the last is expected to end at about ") {
		t.Error(err)
	}
}

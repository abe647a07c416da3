package totals

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

var byUser = usage.Query{Since: "2026-01-01", Until: "2026-01-31", By: []string{"key", "user"}}

func TestUsersSurviveACrashACopyAndTheEndOfTheMonth(t *testing.T) {
	g := newGateway(t)
	for i, user := range []string{"ann", "", "bob", "ann"} {
		r := g.record()
		r.User = user
		r.Run, r.Seq = g.Add(r)
		g.append(r)
		if i == 1 {
			must(t, g.Maintain())
		}
	}
	g.start()
	director := New("", g.clock)
	must(t, director.Copy(Source{"eu/a", "eu", g.Get}, new(Cursor)))
	must(t, director.fold("2026-01"))
	got, err := director.Report(byUser)
	want := []usage.Row{{Key: "k", Requests: 1, Cost: 1}, {Key: "k", User: "ann", Requests: 2, Cost: 2}, {Key: "k", User: "bob", Requests: 1, Cost: 1}}
	if err != nil || !slices.Equal(got.Rows, want) {
		t.Errorf("got %+v, %v; want %+v", got.Rows, err, want)
	}
}

func TestInventedUsersTakeOnlyTheirKeysRows(t *testing.T) {
	const invented = 1_000_000
	g := newGateway(t)
	r := g.record()
	for i := range invented {
		r.User = strconv.Itoa(i)
		g.Add(r)
		if i == invented/2 {
			must(t, g.settle())
		}
	}
	later := []usage.Row{{Key: "sso:bob", Requests: 1, Cost: 1}, {Key: "webui", User: "ann", Requests: 1, Cost: 1}}
	for _, row := range later {
		r.Key, r.User = row.Key, row.User
		g.Add(r)
	}
	want(t, g.Store, "2026-01", "2026-01", invented+2, "")
	got, err := g.Report(byUser)
	must(t, err)
	const rest = invented - maxUserRowsPerKey
	last := append([]usage.Row{{Key: "k", User: usage.OtherUsers, Requests: rest, Cost: rest}}, later...)
	if !slices.Equal(got.Rows[maxUserRowsPerKey:], last) {
		t.Errorf("got %d rows, want %d and then %+v", len(got.Rows), maxUserRowsPerKey, last)
	}
	if len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], "some of the key k") {
		t.Errorf("got the warnings %q", got.Warnings)
	}
}

package fleetstore

import (
	"strconv"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// A mark without its key would make the next run take the token for a revoked one, and a key without it could be revived.
func TestAKeyAndItsMarkShareARequest(t *testing.T) {
	key := changeset.Change{Kind: changeset.Key, Name: strings.Repeat("k", maxSubmission)}
	mark := changeset.Change{Kind: changeset.TokenKind}
	if got := fitting([]changeset.Change{key, mark, mark}); got != 2 {
		t.Errorf("the request has %d changes, want 2", got)
	}
}

func TestTooManyRoutesAreRefusedBeforeTheFirst(t *testing.T) {
	var routes []changeset.Change
	for i := range changeset.MaxRoutes + 1 {
		routes = append(routes, changeset.Change{Kind: changeset.Route, Name: strconv.Itoa(i)})
	}
	if at, over := new(versions).checkRoom(routes[1:]), new(versions).checkRoom(routes); at != nil || over == nil {
		t.Errorf("at the limit: %v; over it: %v", at, over)
	}
}

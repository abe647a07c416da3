package operator

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// pageSize is the approximate size in bytes of a page of changes.
	pageSize = 2 << 20
	// maxConcurrent is the number of changes that are listed for one name. It keeps the response readable, so that no
	// number of changes prevents a revocation.
	maxConcurrent = 32
)

// Changes is a list of the current changes to keys or routes.
type Changes struct {
	// Member is the name of the member that responded.
	Member string `json:"member"`
	// Changes has one entry per record, or several after concurrent changes. The prevailing one then comes first.
	Changes []changeset.Change `json:"changes"`
	// Next is the value of the parameter page that continues the list. It is absent on the last page.
	Next int `json:"next,omitempty"`
}

// Coverage tells which changes each agent has applied. Hashes are hexadecimal.
type Coverage struct {
	// Changes is the hash of the changes that the responding member holds.
	Changes string `json:"changes"`
	// Added rises by one with each change that the member receives. It starts anew when the member restarts.
	Added int `json:"added,omitempty"`
	// Unsaved is true if the responding member could not save them.
	Unsaved bool `json:"unsaved,omitempty"`
	// Region is set if an agent responded. It lists only the agents of that region.
	Region string          `json:"region,omitempty"`
	Agents []AgentCoverage `json:"agents"`
}

// AgentCoverage is what an agent last reported about its keys and routes.
type AgentCoverage struct {
	Agent  string `json:"agent"`
	Region string `json:"region"`
	// Live is true if the report is at most 5 s old.
	Live bool `json:"live"`
	// Expired is true if the agent's certificate has expired, so that it may serve but cannot receive changes.
	Expired bool `json:"expired,omitempty"`
	// Changes is the hash of the applied changes. It is absent if the agent's release takes none.
	Changes string `json:"changes,omitempty"`
	// Keys and Routes are hashes of what is in effect, from files and changes together.
	Keys   string `json:"keys,omitempty"`
	Routes string `json:"routes,omitempty"`
	// Open is true if the agent requires no keys.
	Open bool `json:"open,omitempty"`
	// Unusable counts the keys and routes that the agent's release cannot read.
	Unusable int `json:"unusable,omitempty"`
	// Unsaved is true if the agent could not save the changes.
	Unsaved bool `json:"unsaved,omitempty"`
}

// MountChanges registers the endpoints for changes to keys and routes, which agents serve too. [Mount] includes them.
func MountChanges(m *admin.Mux, n *gossip.Node) {
	m.Handle("GET /api/v1/changes", func(r *http.Request) (any, error) { return listChanges(n, r) })
	m.Handle("GET /api/v1/coverage", func(*http.Request) (any, error) { return coverageOf(n, time.Now()), nil })
	m.Handle("POST /api/v1/changes", func(r *http.Request) (any, error) { return takeChanges(n, r, n.SubmitChanges) })
	m.Handle("POST /api/v1/changes/restore", func(r *http.Request) (any, error) {
		last := r.URL.Query().Get("last") == "true"
		return takeChanges(n, r, func(b *changeset.Batch) error { return n.RestoreChanges(b, last) })
	})
}

// takeChanges passes a request's batch to take, and returns the coverage.
func takeChanges(n *gossip.Node, r *http.Request, take func(*changeset.Batch) error) (any, error) {
	var in changeset.Batch
	if err := admin.Read(r, &in); err != nil {
		return nil, err
	}
	switch err := take(&in); {
	case errors.Is(err, changeset.ErrConflict):
		return nil, &admin.Error{Status: http.StatusConflict, Err: err}
	case errors.Is(err, fleet.ErrRefused):
		return nil, &admin.Error{Status: http.StatusForbidden, Err: err}
	case err != nil:
		return nil, admin.Invalid("%w", err)
	}
	return coverageOf(n, time.Now()), nil
}

func listChanges(n *gossip.Node, r *http.Request) (Changes, error) {
	out, query := Changes{Member: n.Name(), Changes: []changeset.Change{}}, r.URL.Query()
	select {
	case <-n.CaughtUp():
	default:
		return out, &admin.Error{Status: http.StatusConflict, Err: fmt.Errorf("%s has just started and is fetching the fleet's changes; try again", n.Name())}
	}
	if err := n.ChangesMissing(); err != nil {
		return out, &admin.Error{Status: http.StatusConflict, Err: err}
	}
	set, _ := n.ChangeSet()
	kind := query.Get("kind")
	if !slices.Contains(changeset.Kinds, kind) {
		return out, admin.Invalid("kind %q: want one of %s", kind, strings.Join(changeset.Kinds, ", "))
	}
	if query.Has("name") {
		current := set.Current(kind, query.Get("name"))
		for _, e := range current[:min(len(current), maxConcurrent)] {
			out.Changes = append(out.Changes, e.Change)
		}
		return out, nil
	}
	first, err := strconv.ParseUint(query.Get("page"), 10, 8)
	if err != nil && query.Has("page") {
		return out, admin.Invalid("page %q: want the value of next in the previous response", query.Get("page"))
	}
	page, next := set.Page(kind, int(first), pageSize)
	out.Changes, out.Next = append(out.Changes, page...), next
	return out, nil
}

// silentAgentShown is how long an agent that has fallen silent is listed although its region has live ones. After that
// it has presumably been replaced.
const silentAgentShown = 10 * time.Minute

func coverageOf(n *gossip.Node, now time.Time) Coverage {
	set, _ := n.ChangeSet()
	out := Coverage{Changes: formatHash(set.Digest()), Added: set.Added(), Unsaved: n.ChangesUnsaved(), Agents: []AgentCoverage{}}
	if cert := n.Identity().Cert; cert.Role == fleet.RoleRegion {
		out.Region = cert.Name
	}
	snapshot := n.Snapshot()
	for _, r := range snapshot.Reports {
		s, live := r.Status, snapshot.Agents(r.Status.Region, now)
		isLive := slices.Contains(live, s.Agent)
		replaced := !isLive && len(live) > 0 && (s.Stopping || r.Age(now) > silentAgentShown)
		if replaced || out.Region != "" && s.Region != core.RegionID(out.Region) {
			continue
		}
		out.Agents = append(out.Agents, AgentCoverage{
			Agent: string(s.Agent), Region: string(s.Region), Live: isLive,
			Expired: !isLive && n.SilencedByExpiry(s.Region),
			Changes: formatHash(s.Access.Changes), Keys: formatHash(s.Access.Keys), Routes: formatHash(s.Access.Routes),
			Open: s.Access.Open, Unusable: int(s.Access.Unusable), Unsaved: s.Access.Unsaved,
		})
	}
	return out
}

func formatHash(hash uint64) string {
	if hash == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", hash)
}

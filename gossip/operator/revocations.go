package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
)

// ServeRevocations lets operators revoke API keys through n's gossip port, until ctx is canceled. It accepts no other
// change, because callers show only an operator's certificate, and no admin token.
func ServeRevocations(ctx context.Context, n *gossip.Node, log *slog.Logger) error {
	m := admin.NewMux(prometheus.NewRegistry(), n.ChangesMissing, log)
	m.Handle("GET /api/v1/changes", func(r *http.Request) (any, error) {
		list, err := listChanges(n, r)
		for i := range list.Changes {
			list.Changes[i].Record = nil // a revocation needs only the versions
		}
		return list, err
	})
	m.Handle("GET /api/v1/coverage", func(*http.Request) (any, error) { return coverageOf(n, time.Now()), nil })
	m.Handle("POST /api/v1/changes", func(r *http.Request) (any, error) {
		return takeChanges(n, r, func(b *changeset.Batch) error {
			for _, signed := range b.Changes {
				var c changeset.Change
				if json.Unmarshal(signed.Body, &c) != nil || c.Kind != changeset.Key || !c.Remove {
					return fmt.Errorf("%w: the gossip port takes only revocations of API keys; use an admin API", fleet.ErrRefused)
				}
			}
			return n.SubmitChanges(b)
		})
	})
	return m.Serve(ctx, n.ServeOperators())
}

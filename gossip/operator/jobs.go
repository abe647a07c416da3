package operator

import (
	"bytes"
	"context"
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

// ServeJobs lets jobs manage keys, teams, prices and routes through n's gossip port, until ctx is canceled. Besides the
// changes, they may read the paths in reads.
func ServeJobs(ctx context.Context, n *gossip.Node, reads map[string]admin.Handler, log *slog.Logger) error {
	m := admin.NewMux(prometheus.NewRegistry(), func() error { return nil }, log)
	handle := func(pattern string, serve func(*http.Request, *fleet.Cert) (any, error)) {
		m.Handle(pattern, func(r *http.Request) (any, error) {
			job, err := n.VerifyJob(r.TLS)
			if err != nil {
				return nil, &admin.Error{Status: http.StatusForbidden, Err: err}
			}
			return serve(r, job)
		})
	}
	for path, read := range reads {
		handle("GET "+path, func(r *http.Request, _ *fleet.Cert) (any, error) { return read(r) })
	}
	handle("GET /api/v1/changes", func(r *http.Request, _ *fleet.Cert) (any, error) { return listChanges(n, r) })
	handle("GET /api/v1/coverage", func(*http.Request, *fleet.Cert) (any, error) { return coverageOf(n, time.Now()), nil })
	handle("POST /api/v1/changes", func(r *http.Request, job *fleet.Cert) (any, error) {
		return takeChanges(n, r, func(b *changeset.Batch) error {
			if len(b.Certs) != 1 || !bytes.Equal(b.Certs[0], job.DER) {
				return fmt.Errorf("%w: a job may submit only the changes that it has signed itself", fleet.ErrRefused)
			}
			return n.SubmitChanges(b)
		})
	})
	return m.Serve(ctx, n.ServeJobs())
}

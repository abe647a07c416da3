package discovery

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Static is a [Source] with a fixed list of pods. It may be run several times at once.
type Static struct {
	naming
	pods   []core.Pod
	name   string
	lookup lookupFunc
	// reporting holds the logger and metrics that Report has set. Each run uses a copy.
	reporting atomic.Pointer[Journal]
}

// NewStatic returns a source for a copy of pods, which must pass [Validate]. A pod with a Host may have only a port in
// its addresses. The source then resolves the name, and follows it as it changes.
func NewStatic(pods []core.Pod) (*Static, error) {
	if err := validateNamed(pods); err != nil {
		return nil, fmt.Errorf("validate static pods: %w", err)
	}
	name := "static"
	if len(pods) > 0 {
		name += " " + string(pods[0].ID) // an agent may have several lists
	}
	return &Static{pods: clone(pods), name: name, lookup: net.DefaultResolver.LookupNetIP}, nil
}

// Report gives the source a logger and metrics, which it uses if it has names to resolve. Call it before Run.
func (s *Static) Report(log *slog.Logger, m *Metrics) {
	if slices.ContainsFunc(s.pods, func(p core.Pod) bool { return p.Host != "" }) {
		j := NewJournal(s.name)
		j.Report(log, m)
		s.reporting.Store(j)
	}
}

// Run emits the pods, and again whenever a host name moves, until ctx is done. It returns nil.
func (s *Static) Run(ctx context.Context, emit func([]core.Pod)) error {
	journal := *cmp.Or(s.reporting.Load(), NewJournal(s.name))
	r := s.newResolver(&journal, s.lookup, emit)
	defer r.journal.End()
	r.set(ctx, s.pods)
	<-ctx.Done()
	r.workers.Wait()
	return nil
}

// clone returns a deep copy of pods, which the receiver may keep and modify.
func clone(pods []core.Pod) []core.Pod {
	out := slices.Clone(pods)
	for i := range out {
		out[i].Models = slices.Clone(out[i].Models)
	}
	return out
}

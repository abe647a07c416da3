package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Ticket represents a queued request.
type Ticket struct {
	queue    *queue
	class    regions.Class
	key      string // ID of the API key, or empty
	needs    needs
	since    time.Time // arrival at the proxy
	enqueued time.Time // entry into the queue
	due      time.Time // deadline
	try      Try
	end      func(now time.Time, err error)
	err      error // result of the wait
	polls    bool
}

// Due returns the deadline at which the caller must withdraw the ticket if it is still queued.
func (t *Ticket) Due() time.Time { return t.due }

// Polls reports whether the holder must start calling [Lines.Poll] for the model.
func (t *Ticket) Polls() bool { return t.polls }

// finish ends the wait and notifies the ticket's holder.
func (t *Ticket) finish(now time.Time, err error) {
	t.err = err
	t.end(now, err)
}

// needs holds a request's constraints on the choice of pod or region.
type needs struct {
	frontend regions.Frontend
	// same is the model fingerprint (version and configuration) that the pod must have, if any.
	same  regions.Fingerprint
	tried bool // the request excludes some pods, such as those that it has already tried
	// residency and boundKey restrict spillover. boundKey is the ID of a key that is bound to regions, or has
	// a last resort.
	residency regions.Residency
	boundKey  string
	resorts   bool // the request has a last resort
}

func needsOf(req *regions.Request) needs {
	n := needs{frontend: req.Frontend, same: req.Same, tried: len(req.Tried) > 0 || req.Pods != nil || req.Version != 0, residency: req.Residency}
	if n.resorts = req.LastResort != nil; n.resorts || len(req.Only) > 0 {
		n.boundKey = req.Key
	}
	return n
}

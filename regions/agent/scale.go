package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/clients"
	"github.com/rhumb-lb/rhumb/regions/gateway/guard"
	"github.com/rhumb-lb/rhumb/regions/scale"
)

// count gathers what the demand is made from, out of the models' newest status.
// What clients want of models that the region does not have is for other
// regions to scale: no pods here would serve it.
func (a *Agent) count(now time.Time, models []regions.ModelStatus) *scale.Facts {
	a.clients.Forget(now)
	in, refused := a.proxy.SpilledIn(), a.proxy.Refused()
	out, adapters := map[regions.ModelName]regions.MilliSlots{}, a.catalog.Load().Adapters
	if a.spill != nil {
		for name, n := range a.spill.Out() {
			out[cmp.Or(adapters[name].Base, name)] += n
		}
	}
	f := &scale.Facts{At: now, Complete: a.foundAll()}
	for _, m := range models {
		f.Models = append(f.Models, scale.Model{
			Name: m.Name, InFlight: m.InFlight, Queued: m.Queued,
			Refused: uint32(refused[m.Name]), SpilledOut: out[m.Name], SpilledIn: uint32(max(0, in[m.Name])),
		})
	}
	return f
}

// foundAll reports whether every source has told what it finds, be it nothing.
func (a *Agent) foundAll() bool {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	return a.pods.Complete()
}

// arrived counts a client's request by where it comes from, and how far that is where the
// client's own connection says so.
func (a *Agent) arrived(r *http.Request, req regions.Request, direct bool) {
	var rtt regions.Micros
	if direct {
		rtt = clients.RTT(guard.Socket(r.Context()))
	}
	a.clients.Arrived(a.opts.Now(), req.Client, req.Model, rtt)
}

// tell lets directors read who the clients are, until ctx ends.
func (a *Agent) tell(ctx context.Context) error {
	if a.opts.Countries != nil {
		country, err := a.opts.Countries()
		if err != nil {
			return fmt.Errorf("in which countries clients are: %w", err)
		}
		a.clients.Locate(country)
	}
	const patience = 10 * time.Second
	s := &http.Server{Handler: clients.Handler(a.clients, a.opts.Now), ReadTimeout: patience, WriteTimeout: patience, IdleTimeout: patience, ErrorLog: slog.NewLogLogger(a.log.Handler(), slog.LevelDebug)}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	if err := s.Serve(a.asked); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

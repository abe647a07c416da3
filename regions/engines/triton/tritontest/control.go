package tritontest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"
)

// Switches is the request body of the control port: the faults to inject. An omitted field
// clears that fault.
type Switches struct {
	// Slow is the latency multiplier. ErrorPermille is the share of requests that fail with a
	// dead-engine error. See [executor.Faults.Slow] and [executor.Faults.DeadRate].
	Slow          int `json:"slow"`
	ErrorPermille int `json:"error_permille"`
}

// control returns the handler for PUT /faults, which takes [Switches] as JSON. The endpoint
// exists for drills; real Triton does not have it.
func (p *Pod) control() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /faults", func(w http.ResponseWriter, r *http.Request) {
		var s Switches
		d := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<10))
		d.DisallowUnknownFields()
		if err := d.Decode(&s); err != nil {
			http.Error(w, fmt.Sprintf("invalid fault settings, expected JSON such as {\"slow\": 4, \"error_permille\": 500}: %v", err), http.StatusBadRequest)
			return
		}
		p.Slow(s.Slow)
		p.DeadRate(s.ErrorPermille)
		w.WriteHeader(http.StatusNoContent)
	})
	return mux
}

// controlHeaderTimeout is generous so that control requests succeed on a busy machine.
const controlHeaderTimeout = 20 * time.Second

// ServeControl serves the fault injection API on addr until ctx is canceled.
func (p *Pod) ServeControl(ctx context.Context, addr string) error {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("listen on control port: %w", err)
	}
	srv := &http.Server{Handler: p.control(), ReadHeaderTimeout: controlHeaderTimeout}
	stop := context.AfterFunc(ctx, func() { _ = srv.Close() })
	defer stop()
	if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

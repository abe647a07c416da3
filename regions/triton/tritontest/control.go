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

// Switches are a pod's faults as its control port takes them. What is left out becomes as
// on a pod that is well.
type Switches struct {
	// Slow is by how much everything takes longer, and ErrorPermille which share of the
	// requests fails as if the engine was dead: see [core.Faults.Slow] and
	// [core.Faults.DeadRate].
	Slow          int `json:"slow"`
	ErrorPermille int `json:"error_permille"`
}

// control takes orders: PUT /faults with [Switches] as JSON. Triton has no such port; it
// is for drills.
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

// patience is how long an order may take to come, on a machine that is very busy.
const patience = 20 * time.Second

// ServeControl takes orders at an address until ctx ends.
func (p *Pod) ServeControl(ctx context.Context, addr string) error {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("listen on control port: %w", err)
	}
	srv := &http.Server{Handler: p.control(), ReadHeaderTimeout: patience}
	stop := context.AfterFunc(ctx, func() { _ = srv.Close() })
	defer stop()
	if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

package inprocess

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/internal/jsonapi"
)

// Order is a command for a running demo.
type Order struct {
	// Do names the command: crash (crash one pod), lose (kill a region), darken (black-hole a
	// region), mute (cut a region off from gossip), heal (clear a region's faults and drain), drain,
	// undrain or weather (add delay and loss to gossip links).
	Do     string `json:"do"`
	Region string `json:"region,omitempty"`
	Pod    int    `json:"pod,omitempty"`
	// Delay and Loss apply to all gossip links. Only "weather" uses them.
	Delay time.Duration `json:"delay,omitempty"` // ns
	Loss  core.Permille `json:"loss,omitempty"`
}

// Do executes a command.
func (w *World) Do(ctx context.Context, o Order) error {
	switch o.Do {
	case "crash":
		return w.Crash(o.Region, o.Pod)
	case "lose":
		return w.Kill(o.Region)
	case "darken":
		return w.Darken(o.Region)
	case "mute":
		return w.Mute(o.Region)
	case "heal":
		if err := w.Heal(ctx, o.Region); err != nil {
			return err
		}
		return w.overrideDrain(ctx, o.Region, false)
	case "drain":
		return w.overrideDrain(ctx, o.Region, true)
	case "undrain":
		return w.overrideDrain(ctx, o.Region, false)
	case "weather":
		return w.Weather(o.Delay, o.Loss)
	default:
		return fmt.Errorf("unknown command %q: must be crash, lose, darken, mute, heal, drain, undrain or weather", o.Do)
	}
}

// serveControl serves the demo's control API until ctx is canceled.
func (w *World) serveControl(ctx context.Context, l net.Listener) error {
	m := admin.NewMux(prometheus.NewRegistry(), func() error { return nil }, slog.New(slog.DiscardHandler))
	m.Handle("POST /api/v1/orders", func(r *http.Request) (any, error) {
		var o Order
		if err := admin.Read(r, &o); err != nil {
			return nil, err
		}
		// Pods and agents started by the command must outlive this request.
		if err := w.Do(context.WithoutCancel(r.Context()), o); err != nil {
			return nil, admin.Invalid("%w", err)
		}
		return o, nil
	})
	return m.Serve(ctx, l)
}

// ErrRefused indicates that the running demo rejected a command.
var ErrRefused = errors.New("refused")

// Send sends a command to the demo running at l. The error wraps [ErrRefused] if the demo
// rejects it.
func Send(ctx context.Context, l layout.Layout, o Order) error {
	err := api.Call(ctx, http.MethodPost, "http://"+l.Control().String()+"/api/v1/orders", o, &o)
	if errors.As(err, new(*url.Error)) {
		return fmt.Errorf("cannot reach a demo at %s; start one with rhumb demo and without --processes, or pass its --net and --port: %w", l.Control(), err)
	}
	return err
}

// api calls the demo's JSON APIs.
var api = jsonapi.Client{Timeout: 10 * time.Second, Refused: ErrRefused}

package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/reload"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/handover"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// RestartPath makes rhumb serve replace its process. It takes a [RestartRequest], and returns a [handover.Result].
const RestartPath = "/api/v1/restart"

// RestartRequest is the body of a request to RestartPath.
type RestartRequest struct {
	// Detach lets the new process run without a supervisor.
	Detach bool `json:"detach"`
}

// allowRestarts connects the gateway to the processes before and after it. stop cancels ctx, which starts the shutdown.
func (s *Server) allowRestarts(ctx context.Context, stop, closeAdmin func()) {
	s.gateway.Admin().HandleHTTP("POST "+RestartPath, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(handover.Timeout))
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Connection", "close")
		r.Body = http.MaxBytesReader(w, r.Body, 1<<10)
		status, body := s.restart(ctx, r)
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // the caller detects a truncated response
	}))
	s.process.Start(ctx, handover.Host{
		Gateway: s.overlap, Log: s.env.log, Version: s.env.build.Version,
		Reload: s.reloadKeys, Announce: s.announce, CloseAdmin: closeAdmin, Stop: stop, Kill: s.gateway.Kill,
	})
}

func (s *Server) restart(ctx context.Context, r *http.Request) (status int, body any) {
	var request RestartRequest
	if err := admin.Read(r, &request); err != nil {
		return http.StatusBadRequest, map[string]string{"error": err.Error()}
	}
	if s.isInLine() {
		return http.StatusConflict, map[string]string{"error": "the previous process is still finishing its requests; wait until it has exited"}
	}
	result, err := s.process.Restart(ctx, request.Detach)
	if err != nil {
		return http.StatusUnprocessableEntity, map[string]string{"error": err.Error()}
	}
	return http.StatusOK, result
}

// reloadKeys reloads, and fails only if the keys and routes are not in effect.
func (s *Server) reloadKeys(ctx context.Context) error {
	if err := s.env.reload(ctx); !errors.Is(err, reload.ErrOnlyFiles) {
		return err
	}
	return nil
}

// reportDrain explains a shutdown for as long as it waits for requests. running ends with the gateway.
func (s *Server) reportDrain(running context.Context) {
	deadline := time.Now().Add(s.overlap.Activity().Limit)
	for pause := time.Second; wakeup.Sleep(running, pause); pause = 30 * time.Second {
		a := s.overlap.Activity()
		if a.Requests == 0 || s.process.IsReplaced() {
			continue
		}
		var places []string
		for _, l := range a.Loads {
			places = append(places, fmt.Sprintf("%d for %s on %s", l.InFlight, l.Model, l.Pod))
		}
		s.env.log.Warn("stopping; new connections are refused while running requests finish",
			"requests", a.Requests, "running", strings.Join(places, ", "), "at_most", time.Until(deadline).Round(time.Second),
			"hint", "signal again to stop immediately; rhumb restart replaces a gateway without refusing anyone")
	}
}

package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// maxProfileSeconds bounds a CPU profile, because only one can run at a time.
const maxProfileSeconds = 300

// HandleProfiles serves Go's runtime profiles under /debug/pprof/. They require Options.Token: the read-only token is
// refused, and so is every request while no token is set.
//
// It does not use net/http/pprof, whose import would add unprotected routes to the default mux of every program that
// imports this package.
func (m *Mux) HandleProfiles() {
	m.HandleHTTP("GET /debug/pprof/{id}", http.HandlerFunc(m.serveProfile))
}

func (m *Mux) serveProfile(w http.ResponseWriter, r *http.Request) {
	if !m.tokens.Load().isFull(r) {
		http.Error(w, "profiles require the admin token", http.StatusForbidden)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-store")
	switch name := r.PathValue("id"); name {
	case "profile":
		serveCPUProfile(w, r)
	case "heap", "allocs", "goroutine":
		serveSnapshot(w, r, pprof.Lookup(name))
	default:
		http.Error(w, "unknown profile; use profile, heap, allocs or goroutine", http.StatusNotFound)
	}
}

func serveCPUProfile(w http.ResponseWriter, r *http.Request) {
	seconds, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("seconds"), "30"))
	if err != nil || seconds < 1 || seconds > maxProfileSeconds {
		http.Error(w, fmt.Sprintf("seconds must be a whole number from 1 to %d", maxProfileSeconds), http.StatusBadRequest)
		return
	}
	duration := time.Duration(seconds) * time.Second
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(duration + requestTimeout)) // fails only without deadlines
	if err := pprof.StartCPUProfile(w); err != nil {
		http.Error(w, "another CPU profile is running; try again when it has ended", http.StatusConflict)
		return
	}
	defer pprof.StopCPUProfile()
	wakeup.Sleep(r.Context(), duration)
}

func serveSnapshot(w http.ResponseWriter, r *http.Request, profile *pprof.Profile) {
	if r.URL.RawQuery != "" {
		http.Error(w, "this profile takes no parameters; read it with go tool pprof", http.StatusBadRequest)
		return
	}
	_ = profile.WriteTo(w, 0) // fails only if the client has left
}

package daemon

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/reload"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// pendingPath returns the [Pending] of any daemon.
const pendingPath = "/api/v1/config/pending"

// Pending is a running daemon's view of its configuration file.
type Pending struct {
	File string `json:"file"`
	// Command is serve, agent or director.
	Command string `json:"command"`
	// RequireKeys is the value of its flag --require-keys, if that was given.
	RequireKeys *bool `json:"require_keys,omitempty"`
	// NeedRestart lists the changed settings that it cannot reload.
	NeedRestart []string `json:"need_restart"`
	// Error is why it cannot load the file.
	Error string `json:"error,omitempty"`
	// StateError is why it cannot load the keys or routes that it reads besides.
	StateError string `json:"state_error,omitempty"`
	// LeftOut describes the models that it does not serve because the region has too many.
	LeftOut string `json:"left_out,omitempty"`
}

func (r role[O]) mountPending(m *admin.Mux, w *reload.Watcher, log *slog.Logger, file, command string) {
	m.Handle("GET "+pendingPath, func(*http.Request) (any, error) {
		cfg, settings, err := w.NeedRestart()
		p := Pending{File: absolute(file), Command: command, NeedRestart: append([]string{}, settings...)}
		if r.keyRule != home.KeysOnceCreated {
			p.RequireKeys = new(r.keyRule != home.KeysIfFound)
		}
		if err != nil {
			p.Error = err.Error()
		} else if r.stored != nil && cfg.Agent != nil {
			state := home.Installation{Gateway: r.stored(cfg, file)}
			if err := state.Check(); err != nil {
				p.StateError = err.Error()
			}
		}
		for _, problem := range diagnostics.Of(log).Problems {
			if problem.Title == diagnostics.ModelsLeftOut {
				p.LeftOut = problem.Cause
			}
		}
		return p, nil
	})
}

// FindPending asks the daemon on this machine that runs with file, whose content is cfg. It returns nil if it finds none.
func FindPending(ctx context.Context, file string, cfg *config.Config) *Pending {
	checked, _ := os.Stat(file)
	for _, o := range localAdmins(cfg) {
		o.Timeout = askTimeout
		var p Pending
		if c, err := adminclient.New(o); err != nil || c.Get(ctx, pendingPath, &p) != nil {
			continue
		}
		if running, _ := os.Stat(p.File); os.SameFile(checked, running) {
			return &p
		}
	}
	return nil
}

// localAdmins returns the admin APIs that the state directories record, and that of cfg if loopback reaches it.
func localAdmins(cfg *config.Config) (all []adminclient.Options) {
	for _, dir := range home.Searched() {
		for _, command := range []string{home.Serve, home.Agent} {
			if g, _ := home.Recorded(command, dir); g.Admin != "" {
				all = append(all, adminclient.Options{Address: g.Admin, TokenFile: g.TokenFile})
			}
		}
	}
	host, port, err := net.SplitHostPort(cfg.Admin.Listen)
	ip, _ := netip.ParseAddr(host)
	if host == "" || ip.IsUnspecified() {
		ip = loopback
	}
	if err != nil || !ip.IsLoopback() {
		return all
	}
	own := adminclient.Options{Address: net.JoinHostPort(ip.String(), port), TokenFile: cfg.Admin.TokenFile, CAFile: cfg.Admin.TLS.CertFile}
	if own.TokenFile == "" {
		own.TokenFile = home.FindToken(own.Address)
	}
	if own.CAFile != "" {
		own.Address = "https://" + own.Address
	}
	return append(all, own)
}

// Package reload watches a daemon's configuration files and applies changes atomically.
package reload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// pollInterval is how often files are checked. Polling is more reliable than notifications:
// Kubernetes swaps a symbolic link two directories up, editors rename files, and network file
// systems send no events.
const pollInterval = time.Second

// ErrOnlyFiles is wrapped by the error of a reload that has applied only the files that the running configuration names.
var ErrOnlyFiles = errors.New("the keys and certificates are in effect, but the changed settings are not")

// Watcher reloads the configuration of a running daemon. Create it with [New] and set the exported
// fields before calling [Watcher.Run].
type Watcher struct {
	// Apply applies a configuration completely or not at all.
	Apply func(*config.Config) error
	// Failed, if set, is called with the reason whenever a new configuration is rejected.
	Failed func(error)
	// Hangup, if set, delivers SIGHUP.
	Hangup <-chan os.Signal
	Log    *slog.Logger
	// Registry, if set, receives the reload metrics.
	Registry *prometheus.Registry

	path     string
	others   []string          // files that Apply reads although the configuration does not name them
	requests chan chan<- error // from ReloadNow
	stopped  chan struct{}     // closed when Run returns
	source   config.Source

	mu          sync.Mutex // keeps NeedRestart apart from polls and reloads
	running     *config.Config
	digestCache digestCache
	references  references
	attempted   digest            // combined hash of all files at the last reload attempt
	polled      digest            // combined hash of all files at the last poll
	fixed       map[string]digest // hashes of the non-reloadable files at startup, by setting
	live        map[string]digest // hashes of the reloadable files at the last successful reload, by setting
}

// New returns a watcher for path, the files it references and others. running is the configuration just
// loaded from path and source; later changes trigger a reload.
func New(path string, source config.Source, running *config.Config, others ...string) *Watcher {
	source.Previous = running
	w := &Watcher{path: path, source: source, running: running, digestCache: digestCache{}}
	w.others, w.requests, w.stopped = others, make(chan chan<- error), make(chan struct{})
	w.attempted = w.poll()
	w.polled = w.attempted
	w.fixed, w.live = w.digestCache.contents(running, false), w.digestCache.contents(running, true)
	return w
}

// Run polls for changes until ctx is canceled. It tries each version of the files once, so an error
// is logged once. It waits until two polls agree, because a half-written file can be valid yet
// lack, for example, the auth section. SIGHUP forces an immediate attempt.
func (w *Watcher) Run(ctx context.Context) error {
	defer close(w.stopped)
	m := newMetrics(w.Registry)
	tick := wakeup.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		var forced bool
		var result chan<- error
		select {
		case <-ctx.Done():
			return nil
		case <-w.Hangup:
			forced = true
		case result = <-w.requests:
			forced = true
		case <-tick.C:
		}
		// Take the digest before loading, so that the next poll detects a change in between.
		now := w.poll()
		settled := now == w.polled
		w.polled = now
		if (now == w.attempted || !settled) && !forced {
			continue
		}
		w.attempted = now
		if err := w.attempt(m); result != nil {
			result <- err
		}
	}
}

// ReloadNow makes Run attempt a reload, and returns the result.
func (w *Watcher) ReloadNow(ctx context.Context) error {
	result := make(chan error, 1)
	select {
	case w.requests <- result:
		return <-result
	case <-w.stopped:
		return errors.New("it is stopping")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// attempt reloads, and reports the result. If the new configuration is rejected, it applies the running one again, so that
// a mistake in the settings cannot hold up a change of the other files, such as a revocation.
func (w *Watcher) attempt(m *metrics) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	live, err := w.reload()
	m.record(err == nil)
	if err != nil {
		if w.Apply(w.running) == nil {
			err = fmt.Errorf("%w: %w", ErrOnlyFiles, err)
		}
		w.Log.Error("configuration not reloaded; keeping the previous one", "file", w.path, "error", err)
		diagnostics.Reloaded(w.Log, err)
		if w.Failed != nil {
			w.Failed(err)
		}
		return err
	}
	diagnostics.Reloaded(w.Log, nil)
	w.Log.Info("configuration reloaded", "file", w.path, "changed", live)
	return nil
}

// reload loads and applies the configuration on disk, and returns the changed settings.
func (w *Watcher) reload() (live []string, err error) {
	updated, err := config.Load(w.path, w.source)
	if err != nil {
		return nil, err
	}
	live, restart := w.compare(updated)
	if len(restart) > 0 {
		return nil, needRestart(restart)
	}
	contents := w.digestCache.contents(updated, true)
	live = append(live, changed(w.live, contents)...)
	if err := w.Apply(updated); err != nil {
		return nil, err
	}
	w.running, w.live = updated, contents
	return live, nil
}

// poll returns a digest of the configuration files and the files that they reference. If they are
// invalid, it uses the references of the running configuration.
func (w *Watcher) poll() digest {
	w.mu.Lock()
	defer w.mu.Unlock()
	file := sum([]digest{w.digestCache.of(w.path), w.digestCache.of(settingsfile.Own(w.path))})
	if w.references.version != file || w.references.files == nil {
		// Skip file checks: a newly referenced file must be watched even while it is invalid.
		source := w.source
		source.SkipFiles, source.Warn = true, nil
		c, err := config.Load(w.path, source)
		if err != nil {
			c = w.running
		}
		w.references = references{version: file, files: files(c)}
	}
	all := []digest{file}
	for _, f := range w.references.files {
		all = append(all, w.digestCache.of(f.path), w.digestCache.of(config.Counterpart(f.path))) // a mirror may come or go
		if strings.HasSuffix(f.setting, "keys_file") {
			all = append(all, ofPending(f.path))
		}
	}
	for _, path := range w.others {
		all = append(all, w.digestCache.of(path), ofPending(path))
	}
	return sum(all)
}

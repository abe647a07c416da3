package reload

import (
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
)

// NeedRestart returns the configuration on disk, and its settings that only a restart can put into effect. It applies
// nothing.
func (w *Watcher) NeedRestart() (*config.Config, []string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	source := w.source
	source.Warn = nil
	updated, err := config.Load(w.path, source)
	if err != nil {
		return nil, nil, err
	}
	_, restart := w.compare(updated)
	was, is := usesTLS(w.running), usesTLS(updated)
	for setting := range was {
		if was[setting] != is[setting] {
			restart = append(restart, setting)
		}
	}
	slices.Sort(restart)
	return updated, restart, nil
}

// compare is like [Diff] with the running configuration, but also finds changed files that cannot be reloaded.
func (w *Watcher) compare(updated *config.Config) (live, restart []string) {
	live, restart = Diff(w.running, updated)
	return live, append(restart, changed(w.fixed, w.digestCache.contents(updated, false))...)
}

// usesTLS says which listeners have a certificate. A daemon can replace one, but cannot add or remove it.
func usesTLS(c *config.Config) map[string]bool {
	return map[string]bool{
		"admin.tls":             c.Admin.TLS.CertFile != "",
		"agent.tls":             c.Agent != nil && c.Agent.TLS.CertFile != "",
		"director.redirect.tls": c.Director != nil && c.Director.Redirect.TLS.CertFile != "",
	}
}

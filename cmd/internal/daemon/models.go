package daemon

import (
	"os"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// keepHiddenModels keeps an upgrade from exposing a model. Up to release 0.8.0, agent.models also selected the models of
// discovered pods. It still does for an agent with such a release's usage file, until its configuration says what to serve.
func (k *daemonEnv) keepHiddenModels(cfg *config.Config, o *agent.Options) error {
	mark, hasState := o.Usage.File+home.ModelsMarkSuffix, o.Usage.File != ""
	if k.modelsAreSettings = k.modelsAreSettings || hasState && !home.IsAbsent(mark); k.modelsAreSettings {
		return nil
	}
	switch {
	case !cfg.MaySelectModels():
	case hasState && !home.IsAbsent(o.Usage.File):
		k.log.Warn("discovered pods serve only agent.models, as before the upgrade",
			"remedy", "list those models in agent.only_models, or set that to [] to serve all that the pods list")
		return cfg.SelectModels(o)
	default:
		k.log.Warn("serving all models that the pods list, not only those in agent.models",
			"remedy", "set agent.only_models to the models to serve, or to [] for all")
	}
	k.modelsAreSettings = true
	if hasState {
		_ = os.WriteFile(mark, nil, 0o600) // without it, the next start serves fewer models, and says so
	}
	return nil
}

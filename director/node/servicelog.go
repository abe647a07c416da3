package node

import (
	"log/slog"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// logServiceChanges logs the models that have begun or ceased to fail, or to be slow, in a region, and those that are
// held down there.
func logServiceChanges(log *slog.Logger, before, after *director.Table) {
	for _, model := range after.Models() {
		for i := range after.Services[model].Supply {
			region, is := after.Regions[i].ID, &after.Services[model].Supply[i]
			was := before.Supply(region, model)
			switch {
			case is.Failing == core.Whole && was.Failing != core.Whole:
				log.Warn("model is failing in a region", "region", region, "model", model)
			case is.Failing != core.Whole && was.Failing == core.Whole:
				log.Info("model has stopped failing in a region", "region", region, "model", model)
			case is.Aside == core.Whole && was.Aside != core.Whole:
				log.Warn("model is held down in a region, because its pods crash repeatedly", "region", region, "model", model, "crashes", is.Crashes)
			case is.Slowdown > 0 && was.Slowdown == 0:
				log.Info("model is slow in a region", "region", region, "model", model, "slowdown", is.Slowdown.Duration())
			case is.Slowdown == 0 && was.Slowdown > 0:
				log.Info("model has stopped being slow in a region", "region", region, "model", model)
			}
		}
	}
}

package wire

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// MaxForwarded is the maximum number of forwarded models in a status. With 40-byte names they take about 4 KB.
const MaxForwarded = 64

func encodeForwarded(all []core.ModelStatus) (out []*Model) {
	for i := range all {
		out = append(out, encodeModel(&all[i]))
	}
	return out
}

func decodeForwarded(all []*Model) (out []core.ModelStatus) {
	for _, m := range all {
		out = append(out, decodeModel(m))
	}
	return out
}

func checkForwarded(all []*Model) error {
	if len(all) > MaxForwarded {
		return fmt.Errorf("%d forwarded models, at most %d allowed", len(all), MaxForwarded)
	}
	for _, m := range all {
		if err := checkModel(m); err != nil {
			return fmt.Errorf("forwarded model %q: %w", m.GetName(), err)
		}
	}
	return nil
}

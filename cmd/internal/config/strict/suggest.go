package strict

import (
	"strings"

	"github.com/rhumb-lb/rhumb/regions/spelling"
)

// didYouMean returns the remedy for an unknown key: the closest known key, or a list of all.
func didYouMean(name string, known []string) string {
	if best := spelling.Nearest(name, known); best != "" {
		return "did you mean " + best + "?"
	}
	return "valid keys are " + strings.Join(known, ", ")
}

package strict

import (
	"strings"

	"github.com/rhumb-lb/rhumb/regions/spelling"
)

// didYouMean is the remedy for an unknown name: the known one that is nearest
// in spelling, else all of them.
func didYouMean(name string, known []string) string {
	if best := spelling.Nearest(name, known); best != "" {
		return "did you mean " + best + "?"
	}
	return "valid keys are " + strings.Join(known, ", ")
}

package roster

import (
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// ExcessRemedy tells an operator what to do about an [Excess].
const ExcessRemedy = "unload or remove the models and adapters that are not needed, name only those to serve in agent.only_models, or divide the pods among regions"

// shownNames is how many names a message shows.
const shownNames = 3

// Excess describes the names that a region leaves out because of [MaxNames].
type Excess struct {
	Count int
	First []string
}

// ExcessOf returns what a list has beyond its first [MaxNames] entries.
func ExcessOf[T any](all []T, name func(T) string) Excess {
	beyond := all[min(len(all), MaxNames):]
	e := Excess{Count: len(beyond)}
	for _, entry := range beyond[:min(len(beyond), shownNames)] {
		e.First = append(e.First, name(entry))
	}
	return e
}

// Err describes the excess, or returns nil if there is none.
func (e Excess) Err() error {
	if e.Count == 0 {
		return nil
	}
	return fmt.Errorf("a region serves at most %d models and adapters, and leaves out %d: %s", MaxNames, e.Count, summarize(e.First, e.Count))
}

// Summary returns the first few names and the number of the others, for a message.
func Summary(names []core.ModelName) string {
	var first []string
	for _, name := range names[:min(len(names), shownNames)] {
		first = append(first, string(name))
	}
	return summarize(first, len(names))
}

func summarize(first []string, count int) string {
	names := strings.Join(first, ", ")
	if more := count - len(first); more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return names
}

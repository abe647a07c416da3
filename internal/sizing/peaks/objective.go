package peaks

import (
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// longPrompt is the mean length, in tokens, from which a model's speed depends on whether its conversations fit in its caches.
const longPrompt = 32_000

// Objective returns the longest acceptable p99 of the time to the first token. The extra second allows for a distant region.
func (m *Model) Objective() time.Duration {
	switch {
	case m.WasOverloaded():
		return boundFor(m.UsualTail)
	case m.ContextTokens > 0: // by chance, the peak may have had no turn that missed the cache
		return boundFor(max(m.UsualTail, m.Peak.Tail()))
	default:
		return boundFor(m.Peak.Tail())
	}
}

func boundFor(p99 usage.Duration) time.Duration {
	return max(2*time.Second, 2*time.Duration(p99)+time.Second).Round(100 * time.Millisecond)
}

// WasOverloaded reports whether the peak itself missed the bound of a usual minute.
func (m *Model) WasOverloaded() bool {
	return m.UsualTail > 0 && time.Duration(m.Peak.Tail()) > boundFor(m.UsualTail)
}

// Guesses say why the pods' throughput at the peak may be wrong in either direction.
func (m *Model) Guesses() (out []string) {
	var unmeasured, unsized, undivided []string
	for i := range m.Pools {
		p := &m.Pools[i]
		if p.Speed == nil {
			unmeasured = append(unmeasured, p.Region)
		}
		if p.CacheTokens == 0 && NeedsCacheSize(&m.Peak.Shape, m.ContextTokens) {
			unsized = append(unsized, p.Region)
		}
		if p.Shared && p.TimeShare == 0 {
			undivided = append(undivided, p.Region)
		}
	}
	add := func(format string, regions []string) {
		if len(regions) > 0 {
			out = append(out, fmt.Sprintf(format, strings.Join(regions, ", ")))
		}
	}
	add("its pods in %s have served too few requests to show their speed", unmeasured)
	add("its prompts are long, and the size of its caches in %s is unknown", unsized)
	add("its pods in %s also serve other models, and the director must be upgraded to divide their time", undivided)
	return out
}

// NeedsCacheSize reports whether prompts are so long that agents may have missed conversations for lack of a cache's size.
func NeedsCacheSize(s *Shape, contextTokens float64) bool {
	return contextTokens == 0 && s.Prompt.Mean >= longPrompt
}

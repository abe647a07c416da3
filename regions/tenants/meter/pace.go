package meter

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// minPaceTokens is the shortest output that says more about generation than about reading a prompt.
	minPaceTokens = 8
	// A request counts with at most maxPaceTokens and maxPaceTime, so that no single one decides the pace.
	maxPaceTokens, maxPaceTime = 1024, 30 * time.Second
	// paceDecay makes the pace follow about the last 64 requests.
	paceDecay = 1 - 1.0/64

	// Until a model's pace is measured, it is taken to be between these numbers of tokens per second: that of
	// a large model on a busy GPU, and one that no engine reaches.
	slowPace, fastPace = 20, 5000
)

// Paces measures how fast each model generates one choice, including the time to read the prompt. It is safe for
// concurrent use, and the zero value is ready to use.
type Paces struct {
	mu      sync.Mutex
	byModel map[core.ModelName]*pace
}

// pace holds sums over recent requests.
type pace struct{ tokens, seconds float64 }

// Observe records that a pod has generated a choice with the given output in the given time.
func (p *Paces) Observe(model core.ModelName, output int64, took time.Duration) {
	if output < minPaceTokens || took <= 0 {
		return
	}
	weight := min(1, maxPaceTokens/float64(output), float64(maxPaceTime)/float64(took))
	p.mu.Lock()
	defer p.mu.Unlock()
	sums := p.byModel[model]
	if sums == nil {
		if p.byModel == nil {
			p.byModel = map[core.ModelName]*pace{}
		}
		sums = new(pace)
		p.byModel[model] = sums
	}
	sums.tokens = sums.tokens*paceDecay + weight*float64(output)
	sums.seconds = sums.seconds*paceDecay + weight*took.Seconds()
}

// Output estimates the tokens of one choice that a model generates in the given time. low and high are equal
// once the model's pace has been measured.
func (p *Paces) Output(model core.ModelName, took time.Duration) (low, high int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sums := p.byModel[model]
	if sums == nil {
		return int64(slowPace * took.Seconds()), int64(fastPace * took.Seconds())
	}
	n := int64(min(sums.tokens/sums.seconds*took.Seconds()+.5, maxCount))
	return n, n
}

// Forget frees the measurements of removed models.
func (p *Paces) Forget(isRemoved func(core.ModelName) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.byModel, func(m core.ModelName, _ *pace) bool { return isRemoved(m) })
}

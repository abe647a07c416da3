package scorecard

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
)

// The bounds of a class against least connections, and of a workload's copies.
const (
	maxRatio    = 1.15
	slack       = 50 * time.Millisecond
	maxNeedless = 0.05
)

const (
	allOfJob  = "job"
	chatClass = "chat"
)

// figures sums up a class. A failed call counts with the time until it failed.
type figures struct {
	calls, failures int
	took, first     time.Duration
}

func (f figures) mean() time.Duration      { return f.took / time.Duration(max(1, f.calls)) }
func (f figures) meanFirst() time.Duration { return f.first / time.Duration(max(1, f.calls)) }

// classesOf returns the classes to which a call belongs.
func (w Workload) classesOf(c call) []string {
	if c.chat {
		return []string{chatClass}
	}
	size, form := "short", "unstreamed"
	if c.tokens > w.Tokens*3/2 {
		size = "long"
	}
	if c.streamed {
		form = "streamed"
	}
	return []string{allOfJob, size, form, string(modelName(c.model))}
}

// classes returns the figures of each class. One that holds the whole job appears only under that name.
func (r *run) classes() map[string]figures {
	all := map[string]figures{}
	for _, o := range r.outcomes {
		for _, class := range r.classesOf(o.call) {
			f := all[class]
			f.calls++
			f.took += o.took
			f.first += o.first
			if o.failed {
				f.failures++
			}
			all[class] = f
		}
	}
	maps.DeleteFunc(all, func(class string, f figures) bool { return class != allOfJob && f == all[allOfJob] })
	return all
}

// Card is the score of default settings on one workload.
type Card struct {
	Workload Workload
	// Faults describes each bound that is broken.
	Faults []string
	// ToPlain and ToTuned are geometric means over the classes, of the ratio of mean durations to least connections and
	// to true slots.
	ToPlain, ToTuned float64
	// Needless is the share of the work that went into needless copies.
	Needless float64
	// Failures counts the failed calls.
	Failures int
}

// Score runs a workload under each policy.
func Score(w Workload) Card {
	untuned := simulate(w, Untuned)
	ours, plain, tuned := untuned.classes(), simulate(w, LeastConnections).classes(), simulate(w, TrueSlots).classes()
	card := Card{
		Workload: w,
		Faults:   w.faults(ours, plain),
		ToPlain:  meanRatio(ours, plain),
		ToTuned:  meanRatio(ours, tuned),
		Needless: float64(untuned.needless) / float64(max(1, untuned.work)),
		Failures: ours[allOfJob].failures + ours[chatClass].failures,
	}
	if card.Needless > maxNeedless {
		card.Faults = append(card.Faults, fmt.Sprintf("copies add %.0f%% of work", 100*card.Needless))
	}
	return card
}

func (w Workload) faults(ours, plain map[string]figures) (faults []string) {
	// The job has yielded by priority or turn if the chats have gained by more than the bound.
	jobYields := w.Clients == LowJob || exceeds(plain[chatClass].mean(), ours[chatClass].mean())
	for _, class := range slices.Sorted(maps.Keys(ours)) {
		got, reference := ours[class], plain[class]
		switch {
		case jobYields && class != chatClass:
		case got.failures > reference.failures:
			faults = append(faults, fmt.Sprintf("%s: %d of %d fail, against %d", class, got.failures, got.calls, reference.failures))
		case exceeds(got.mean(), reference.mean()):
			faults = append(faults, fmt.Sprintf("%s: %d take %.2f s, against %.2f s", class, got.calls, got.mean().Seconds(), reference.mean().Seconds()))
		}
	}
	return faults
}

func exceeds(got, reference time.Duration) bool {
	return float64(got-slack) > maxRatio*float64(reference)
}

func meanRatio(ours, theirs map[string]figures) float64 {
	var ratios []float64
	for _, class := range slices.Sorted(maps.Keys(ours)) {
		ratios = append(ratios, float64(ours[class].mean())/float64(theirs[class].mean()))
	}
	return geometricMean(ratios)
}

func geometricMean(values []float64) float64 {
	var sum float64
	for _, v := range values {
		sum += math.Log(v)
	}
	return math.Exp(sum / float64(len(values)))
}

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
	if c.user != "" {
		return []string{c.user}
	}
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
	// Redrawn means that the first set of calls broke one.
	Redrawn bool
	// ToPlain and ToTuned are geometric means over the classes, of the ratio of mean durations to least connections and
	// to true slots.
	ToPlain, ToTuned float64
	// ToLLMD is the same ratio to [LLMDRule], or 0 unless the workload shares text on several pods that stay healthy.
	ToLLMD float64
	// Needless is the share of the work that went into needless copies.
	Needless float64
	// Failures counts the failed calls.
	Failures int
}

// draws is how many sets of calls decide whether a workload breaks a bound, if the first does. The mean of a small class
// depends on which of its calls happen to meet a long one, or a frozen pod.
const draws = 8

// Score runs a workload under each policy.
func Score(w Workload) Card {
	untuned, plain := simulate(w, Untuned), simulate(w, LeastConnections)
	ours := untuned.classes()
	card := Card{
		Workload: w,
		ToPlain:  meanRatio(ours, plain.classes()),
		ToTuned:  meanRatio(ours, simulate(w, TrueSlots).classes()),
		Needless: float64(untuned.needless) / float64(max(1, untuned.work())),
		Failures: ours[allOfJob].failures + ours[chatClass].failures,
		Redrawn:  len(w.faults(ours, plain.classes())) > 0,
	}
	if w.Sizes.sharesText() && len(w.Slots) > 1 && w.Event != PodFreezes {
		card.ToLLMD = meanRatio(ours, simulate(w, LLMDRule).classes())
	}
	for i := 1; card.Redrawn && i < draws; i++ {
		w.Seed += 1 << 32
		untuned.outcomes = append(untuned.outcomes, simulate(w, Untuned).outcomes...)
		plain.outcomes = append(plain.outcomes, simulate(w, LeastConnections).outcomes...)
	}
	card.Faults = w.faults(untuned.classes(), plain.classes())
	if card.Needless > maxNeedless {
		card.Faults = append(card.Faults, fmt.Sprintf("copies add %.0f%% of work", 100*card.Needless))
	}
	return card
}

func (w Workload) faults(ours, plain map[string]figures) (faults []string) {
	// The job has yielded by priority or turn if the chats have gained by more than the bound.
	jobYields := w.Clients == LowJob || exceeds(plain[chatClass].mean(), ours[chatClass].mean())
	// Models that share a pod take turns too, so the most used one yields to the least used.
	rarest := string(modelName(w.Models - 1))
	modelYields := exceeds(plain[rarest].mean(), ours[rarest].mean())
	for _, class := range slices.Sorted(maps.Keys(ours)) {
		got, reference := ours[class], plain[class]
		yields := jobYields && class != chatClass || modelYields && class == string(modelName(0))
		switch {
		case yields && w.Timeout > 0: // patient calls may take longer for it, but must not fail
		case got.failures > reference.failures:
			faults = append(faults, fmt.Sprintf("%s: %d of %d fail, against %d", class, got.failures, got.calls, reference.failures))
		case !yields && exceeds(got.mean(), reference.mean()):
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

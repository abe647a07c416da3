package scorecard

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

var mixtures = flag.Int("mixtures", 50, "the number of mixed workloads")

// maxFaultyPercent of the mixtures may have a class that is slower than slowerRatio, and none a class slower than slowestClassRatio.
const slowestClassRatio = 1.3

// mixturesSuffix follows the name that -save and -against give, for the file with the mixtures' durations.
const mixturesSuffix = ".mixtures"

// classMeans holds the mean seconds of each class of a mixture.
type classMeans map[string]float64

func (c classMeans) overall() float64 { return geometricMean(slices.Sorted(maps.Values(c))) }

// worstRatio returns the highest ratio of a class's duration to that in the reference.
func (c classMeans) worstRatio(reference classMeans) (worst float64) {
	for class, mean := range c {
		worst = max(worst, mean/reference[class])
	}
	return worst
}

// mixedCard holds the results of one mixture.
type mixedCard struct {
	Mixture        string
	Untuned, Plain classMeans
	ExtraFailures  int // beyond those with least connections
}

func (m Mixture) measure(policy Policy) (means classMeans, failures int) {
	all := &run{Workload: m.Workload}
	for range *changeDraws {
		all.outcomes = append(all.outcomes, m.simulate(policy).outcomes...)
		m.Seed += 1 << 32
	}
	means = classMeans{}
	for class, f := range all.classes() {
		means[class] = f.mean().Seconds()
		failures += f.failures
	}
	return means, failures
}

func scoreMixture(seed uint64) mixedCard {
	m := GenerateMixture(seed)
	untuned, failures := m.measure(Untuned)
	plain, plainFailures := m.measure(LeastConnections)
	return mixedCard{fmt.Sprintf("%v, %d draws", m, *changeDraws), untuned, plain, failures - plainFailures}
}

// savedMeans returns the durations that -against has for each card. Without that flag, they are those with least connections.
func savedMeans(t *testing.T, cards []mixedCard) (means []classMeans) {
	if *againstFile == "" {
		for _, card := range cards {
			means = append(means, card.Plain)
		}
		return means
	}
	saved := readResults[mixedCard](t, *againstFile+mixturesSuffix)
	for i, card := range cards {
		if i >= len(saved) || saved[i].Mixture != card.Mixture {
			t.Fatalf("%s lacks %s; use the flags with which it was saved", *againstFile+mixturesSuffix, card.Mixture)
		}
		means = append(means, saved[i].Untuned)
	}
	return means
}

// TestScorecardMixtures compares each class with the same class under the rule that serves the whole mixture better: least
// connections, or the saved commit's rule. The better rule for each single class is only reported, because a rule that crowds
// one class onto a few pods leaves idle pods to the others.
func TestScorecardMixtures(t *testing.T) {
	slowtest.SkipSlow(t, "each mixture runs in one goroutine")
	cards := forEachSeed(*mixtures, scoreMixture)
	saved := savedMeans(t, cards)
	if *saveFile != "" {
		saveResults(t, *saveFile+mixturesSuffix, cards)
	}
	var toPlain, toBetter, worstToBetter, worstToEither []float64
	for i, card := range cards {
		better := card.Plain
		if saved[i].overall() < better.overall() {
			better = saved[i]
		}
		toPlain = append(toPlain, card.Untuned.overall()/card.Plain.overall())
		toBetter = append(toBetter, card.Untuned.overall()/better.overall())
		worstToBetter = append(worstToBetter, card.Untuned.worstRatio(better))
		worstToEither = append(worstToEither, max(card.Untuned.worstRatio(card.Plain), card.Untuned.worstRatio(saved[i])))
		if worstToEither[i] > slowerRatio {
			t.Logf("%s\na class is %.2f times as slow as under the better rule: %s; least connections: %s; saved: %s",
				card.Mixture, worstToBetter[i], card.Untuned, card.Plain, saved[i])
		}
		if card.ExtraFailures > 0 {
			t.Errorf("%s\n%d more calls fail than with least connections", card.Mixture, card.ExtraFailures)
		}
	}
	t.Logf("in %d mixtures, durations are %.3f of least connections and %.3f of the better rule", len(cards), geometricMean(toPlain), geometricMean(toBetter))
	t.Logf("%d have a class over %v of the better rule, and the worst is %.2f", countSlower(worstToBetter), slowerRatio, slices.Max(worstToBetter))
	t.Logf("%d have a class over %v of either rule, and the worst is %.2f", countSlower(worstToEither), slowerRatio, slices.Max(worstToEither))
	if 100*countSlower(worstToBetter) > maxFaultyPercent*len(cards) {
		t.Errorf("over %d%% of the mixtures have a slower class", maxFaultyPercent)
	}
	if slices.Max(worstToBetter) > slowestClassRatio {
		t.Errorf("a class is over %v times as slow", slowestClassRatio)
	}
}

func (c classMeans) String() string {
	var parts []string
	for _, class := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, fmt.Sprintf("%s %.2f s", class, c[class]))
	}
	return strings.Join(parts, ", ")
}

func countSlower(ratios []float64) (count int) {
	for _, ratio := range ratios {
		if ratio > slowerRatio {
			count++
		}
	}
	return count
}

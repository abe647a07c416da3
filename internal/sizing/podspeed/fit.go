package podspeed

import (
	"math"
	"slices"
	"time"
)

const (
	// MinSample is the fewest requests from which anything is estimated.
	MinSample = 10

	// Each level of load keeps the weight of keptPerLevel requests for keptFor, so that a quiet night does not erase
	// what the last peak has shown.
	levelsPerDoubling = 2
	keptPerLevel      = 300
	keptFor           = 31 * 24 * time.Hour

	// reach is the multiple of the highest measured load up to which a fit applies. A GPU hardly slows down until it is
	// bound by computation, so a line from nearly idle pods says little about full ones.
	reach = 2

	// caution is the number of standard errors by which a fit overstates how pods slow down.
	caution = 2
)

// History holds what the pods of one model in one region have shown. The zero value is empty.
type History struct {
	Levels []level     `json:"levels"` // by Index
	Warm   warmHistory `json:"warm,omitzero"`
}

// level sums up the requests that ran among similarly many.
type level struct {
	Index   int       `json:"Index"`
	Updated time.Time `json:"Updated"`
	// First and Token relate seconds to running requests, and Prompt relates the former to input tokens.
	First  moments `json:"First"`
	Token  moments `json:"Token"`
	Prompt moments `json:"Prompt"`
}

// Add records requests.
func (h *History) Add(now time.Time, runs []Run) {
	h.Levels = addRuns(h.Levels, now, runs)
	h.Warm.add(now, runs)
}

func addRuns(levels []level, now time.Time, runs []Run) []level {
	for _, r := range runs {
		index := int(math.Round(levelsPerDoubling * math.Log2(r.Among)))
		at, found := slices.BinarySearchFunc(levels, index, func(l level, index int) int { return l.Index - index })
		if !found {
			levels = slices.Insert(levels, at, level{Index: index})
		}
		l := &levels[at]
		l.Updated = now
		l.First = l.First.plus(point(r.FirstAmong, r.First, 1)).atMost(keptPerLevel)
		l.Prompt = l.Prompt.plus(point(r.Prompt, r.First, 1)).atMost(keptPerLevel)
		if later := r.Answer - 1; later > 0 {
			l.Token = l.Token.plus(point(r.Among, r.Rest/later, later)).atMost(keptPerLevel)
		}
	}
	return slices.DeleteFunc(levels, func(l level) bool { return now.Sub(l.Updated) > keptFor })
}

// Fit is the range of speeds that agree with a history.
type Fit struct {
	// Slow and Fast bound the speed of pods that are fuller than they usually were.
	Slow, Fast Speed
	// Seen is about the most running requests that were measured, and Reach the most to which the speeds apply.
	Seen, Reach float64
}

// Fit returns the speed of pods that run at most so many requests, or false if too few are known.
func (h *History) Fit(slots float64) (Fit, bool) {
	var first, token, prompt moments
	var levels []level
	for _, l := range h.Levels {
		// Higher levels date from before the pods' limit was known, and include waiting.
		if float64(l.Index) <= math.Round(levelsPerDoubling*math.Log2(max(1, slots))) && l.Prompt.Weight > 0 {
			levels = append(levels, l)
			prompt = prompt.plus(l.Prompt)
		}
	}
	if prompt.Count < MinSample || prompt.Y <= 0 {
		return Fit{}, false
	}
	fixed, perToken := prompt.line(0)
	var out Fit
	for _, l := range slices.Backward(levels) {
		forItsPrompts := max(time.Microsecond.Seconds(), fixed+perToken*l.Prompt.X/l.Prompt.Weight)
		first = first.plus(l.First.dividedBy(forItsPrompts))
		token = token.plus(l.Token)
		if out.Reach == 0 && first.Count >= MinSample {
			out.Seen = math.Round(math.Exp2(float64(l.Index) / levelsPerDoubling))
			out.Reach = reach * out.Seen
		}
	}
	speed := func(errors float64) Speed {
		firstBase, firstSlope := first.line(errors)
		tokenBase, tokenSlope := token.line(errors)
		alone := firstBase + firstSlope
		return Speed{
			First: max(time.Microsecond, duration(alone*fixed)), Prompt: duration(alone * perToken), FirstCrowd: firstSlope / alone,
			Token: duration(tokenBase + tokenSlope), Crowd: duration(tokenSlope),
		}
	}
	out.Slow = speed(caution)
	out.Fast = speed(-caution)
	return out, true
}

func duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

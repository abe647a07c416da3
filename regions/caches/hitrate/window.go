package hitrate

import "time"

// A window spans five minutes, which gives a model with few requests a rate too.
const (
	bucketLength = 30 * time.Second
	bucketCount  = 10
)

// Tokens counts the tokens of prompts, and those of them that were in a prefix cache.
type Tokens struct{ Prompt, Cached uint64 }

// Since returns the growth of an engine's counters, or nothing if the engine has reset them.
func (t Tokens) Since(earlier Tokens) Tokens {
	if t.Prompt < earlier.Prompt || t.Cached < earlier.Cached {
		return Tokens{}
	}
	return Tokens{Prompt: t.Prompt - earlier.Prompt, Cached: t.Cached - earlier.Cached}
}

func (t Tokens) plus(u Tokens) Tokens {
	return Tokens{Prompt: t.Prompt + u.Prompt, Cached: t.Cached + u.Cached}
}

type bucket struct {
	start  time.Time
	tokens Tokens
}

// A window has the recent buckets, oldest first.
type window []bucket

func (w window) add(now time.Time, t Tokens) window {
	if last := len(w) - 1; last >= 0 && now.Sub(w[last].start) < bucketLength {
		w[last].tokens = w[last].tokens.plus(t)
		return w
	}
	return append(w.trim(now), bucket{start: now, tokens: t})
}

func (w window) trim(now time.Time) window {
	for len(w) > 0 && now.Sub(w[0].start) >= bucketCount*bucketLength {
		w = w[1:]
	}
	return w
}

func (w window) sum() Tokens {
	var sum Tokens
	for _, b := range w {
		sum = sum.plus(b.tokens)
	}
	sum.Cached = min(sum.Cached, sum.Prompt) // an engine does not update both counters at once
	return sum
}

package gpu

import "time"

// Hardware holds the parts of the time that a step of continuous batching takes on a [Server]. With the zero value, a step takes
// [Spec.Step] and [FixedReadTime] for each token that it reads.
type Hardware struct {
	Name string
	// Step is the part that does not depend on the batch.
	Step time.Duration
	// A sequence that generates adds Sequence, and Context for each token that it has.
	Sequence, Context time.Duration
	// A token of a prompt adds Read, and HundredBefore for each hundred tokens before it.
	Read, HundredBefore time.Duration
}

var (
	// H100s is Qwen3-Coder-30B-A3B on two H100s, where long contexts slow each step.
	H100s = Hardware{Name: "H100s", Step: 3 * time.Millisecond, Sequence: 100 * time.Microsecond, Context: 23, Read: 10 * time.Microsecond, HundredBefore: 42}
	// DenseH100s is a dense 32B model on two H100s.
	DenseH100s = Hardware{Name: "dense H100s", Step: 14 * time.Millisecond, Sequence: 100 * time.Microsecond, Context: 50, Read: 62 * time.Microsecond}
	// Desktop is a desktop GPU, which reads prompts slowly.
	Desktop = Hardware{Name: "desktop", Step: 20 * time.Millisecond, Context: 50, Read: 500 * time.Microsecond}
)

// FixedReadTime is the time in which the zero [Hardware] reads one token of a prompt.
const FixedReadTime = 100 * time.Microsecond

// ToGenerate returns the time that a generating sequence adds to a step. context is its number of tokens.
func (h *Hardware) ToGenerate(context int) time.Duration {
	return h.Sequence + h.Context*time.Duration(context)
}

// ToRead returns the time that reading part of a prompt adds to a step. The part has that number of tokens, and begins at position.
func (h *Hardware) ToRead(tokens, position int) time.Duration {
	return time.Duration(tokens) * (h.Read + h.HundredBefore*time.Duration(position)/100)
}

// timeFor returns what a sequence adds to a step in which read tokens of its prompt are read.
func (h *Hardware) timeFor(seq *Sequence, read int) time.Duration {
	position := seq.Prompt + seq.made - seq.toRead
	if seq.toRead == 0 {
		return h.ToGenerate(position)
	}
	return h.ToRead(read, position)
}

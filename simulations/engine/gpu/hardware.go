package gpu

import "time"

// Hardware decides how long a step of continuous batching takes on a [Server].
type Hardware uint8

// The kinds of hardware.
const (
	FixedSteps Hardware = iota // see Spec.Step
	H100s                      // Qwen3-Coder-30B-A3B on two H100s: long contexts slow each step
	DenseH100s                 // a dense 32B model on two H100s
	Desktop                    // a desktop GPU, which reads prompts slowly
)

func (h Hardware) String() string {
	return [...]string{"fixed steps", "H100s", "dense H100s", "desktop"}[h]
}

// FixedReadTime is the time in which [FixedSteps] reads one token of a prompt.
const FixedReadTime = 100 * time.Microsecond

// EmptyStep returns the part of a step's duration that does not depend on the batch.
func (h Hardware) EmptyStep() time.Duration { return speeds[h].perStep }

// speed holds the parts of a step's duration.
type speed struct {
	perStep time.Duration
	// A sequence that generates adds perSequence, and perContext for each token that it has.
	perSequence, perContext time.Duration
	// A token of a prompt adds perRead, and perHundredBefore for each hundred tokens before it.
	perRead, perHundredBefore time.Duration
}

var speeds = [...]speed{
	FixedSteps: {},
	H100s:      {perStep: 3 * time.Millisecond, perSequence: 100 * time.Microsecond, perContext: 23, perRead: 10 * time.Microsecond, perHundredBefore: 42},
	DenseH100s: {perStep: 14 * time.Millisecond, perSequence: 100 * time.Microsecond, perContext: 50, perRead: 62 * time.Microsecond},
	Desktop:    {perStep: 20 * time.Millisecond, perContext: 50, perRead: 500 * time.Microsecond},
}

// timeFor returns what a sequence adds to a step in which read tokens of its prompt are read.
func (s *speed) timeFor(seq *Sequence, read int) time.Duration {
	position := seq.Prompt + seq.made - seq.toRead
	if seq.toRead == 0 {
		return s.perSequence + s.perContext*time.Duration(position)
	}
	return time.Duration(read) * (s.perRead + s.perHundredBefore*time.Duration(position)/100)
}

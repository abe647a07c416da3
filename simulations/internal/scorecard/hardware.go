package scorecard

import "time"

// Hardware decides how long a step of continuous batching takes.
type Hardware uint8

// The kinds of hardware.
const (
	FixedSteps Hardware = iota // see Workload.Step
	H100s                      // Qwen3-Coder-30B-A3B on two H100s: long contexts slow each step
	DenseH100s                 // a dense 32B model on two H100s
	Desktop                    // a desktop GPU, which reads prompts slowly
)

func (h Hardware) String() string {
	return [...]string{"fixed steps", "H100s", "dense H100s", "desktop"}[h]
}

// speed holds the parts of a step's duration.
type speed struct {
	perStep time.Duration
	// A job that generates adds perJob, and perContext for each token that it has.
	perJob, perContext time.Duration
	// A token of a prompt adds perRead, and perHundredBefore for each hundred tokens before it.
	perRead, perHundredBefore time.Duration
}

var speeds = [...]speed{
	FixedSteps: {},
	H100s:      {perStep: 3 * time.Millisecond, perJob: 100 * time.Microsecond, perContext: 23, perRead: 10 * time.Microsecond, perHundredBefore: 42},
	DenseH100s: {perStep: 14 * time.Millisecond, perJob: 100 * time.Microsecond, perContext: 50, perRead: 62 * time.Microsecond},
	Desktop:    {perStep: 20 * time.Millisecond, perContext: 50, perRead: 500 * time.Microsecond},
}

// timeFor returns what a job adds to a step in which read tokens of its prompt are read.
func (s *speed) timeFor(j *job, read int) time.Duration {
	position := j.prompt + j.made - j.unread
	if j.unread == 0 {
		return s.perJob + s.perContext*time.Duration(position)
	}
	return time.Duration(read) * (s.perRead + s.perHundredBefore*time.Duration(position)/100)
}

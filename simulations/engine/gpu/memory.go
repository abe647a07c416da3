package gpu

import "slices"

const (
	// watermark is the divisor that gives the memory reserve: a sequence is admitted only if 1/watermark of
	// the KV cache stays free. vLLM's first scheduler does the same, so that the sequence is not preempted
	// at once.
	watermark = 100

	// stepTokens is how many prompt tokens the engine schedules in one step: vLLM's default
	// max_num_batched_tokens on an H100.
	stepTokens = 8192
)

// free returns the KV memory that no sequence uses, in tokens. A sequence holds its prompt and the
// tokens that it has generated so far.
func (p *Pod) free() float64 {
	ungenerated := p.ends - float64(len(p.decoding))*p.count
	return float64(p.kind.Room-p.prompts-p.final) + ungenerated
}

// stop takes a sequence out of the batch and frees its memory. It does nothing if the sequence is not
// running.
func (p *Pod) stop(s *Sequence) {
	if i := slices.Index(p.prefilling, s); i >= 0 {
		p.prefilling = slices.Delete(p.prefilling, i, i+1)
		p.prompts -= s.Prompt + s.made
	} else if i := slices.Index(p.decoding, s); i >= 0 {
		p.decoding = slices.Delete(p.decoding, i, i+1)
		s.decoding = false
		p.final, p.ends = p.final-s.Prompt-s.Answer, p.ends-s.end
	}
}

// preempt frees memory as vLLM does: the newest sequence returns to the head of the queue, and must
// later prefill its prompt and its output again.
func (p *Pod) preempt() {
	newest := slices.MaxFunc(slices.Concat(p.prefilling, p.decoding), func(a, b *Sequence) int { return int(a.order) - int(b.order) })
	newest.made = min(p.Made(newest), newest.Answer-1)
	p.stop(newest)
	p.waiting = slices.Insert(p.waiting, 0, newest)
}

// Gauges returns the metrics that an engine would export: running and waiting sequences, and KV cache
// utilization from 0 to 1. An admitted prompt still counts as waiting if the prompts ahead of it fill the
// engine's next step (stepTokens).
func (p *Pod) Gauges() (running, waiting int, kv float64) {
	p.advance()
	running, budget := len(p.decoding), float64(stepTokens)
	for _, s := range p.prefilling {
		if budget > 0 || p.kind.isMeasured() {
			running++
		}
		budget -= s.unread
	}
	return running, p.Running() + p.Waiting() - running, min(1, max(0, 1-p.free()/float64(p.kind.Room)))
}

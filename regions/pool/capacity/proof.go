package capacity

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Proof is how many requests a pod is known to run at once, because the pod has shown it or because its size is stated.
type Proof struct {
	// Running is the number of requests that the pod runs at once. Unless Full is set, the pod may be able to run more.
	Running int
	Full    bool
}

// proof is a [Proof] with the state needed to revise it. A proof does not expire; it lasts until evidence contradicts it.
type proof struct {
	Proof
	fullAt              int       // the value of Running when the pod was last found full
	confirmed           time.Time // when the pod was last found full
	backlogged          time.Time // when late first tokens last showed the pod to be full
	backlogAt, backlogs int       // the proof when Estimator.Backlogged began to count its calls, and that count
	doubted             int       // how many counts in a row Estimator.Started has ignored as probably one too high
}

// A full pod may by chance run a few more requests than when it was found full. It stops counting as full only if it runs
// over 1/fullTolerance more.
const fullTolerance = 8

// ran records running, a number of requests that the pod was seen to run at once. If that is clearly more than when the pod
// was found full, the pod no longer counts as full.
func (p *proof) ran(running int) {
	p.Running = max(p.Running, running)
	if running > p.fullAt+p.fullAt/fullTolerance {
		p.Full, p.backlogged = false, time.Time{}
	}
}

// isByStreams reports whether the late first tokens of streams have shown the pod to be full. That evidence is more exact
// than a measurement of throughput.
func (p *proof) isByStreams() bool { return p.Full && !p.backlogged.IsZero() }

// filled records that the pod held more requests than it ran. running is the number that it ran. The cause may be
// temporary, so each call lowers the proof by at most a quarter, and the pod is marked full only once the proof equals
// running. A pod that runs nothing is not full: its requests wait for something else, such as the compilation of a grammar.
func (p *proof) filled(now time.Time, running int) {
	if running <= 0 {
		return
	}
	p.Running = max(running, p.Running*3/4)
	if p.Running == running {
		p.Full, p.fullAt, p.confirmed = true, running, now
	}
}

// Started records that a stream has begun. running is the number of requests that the pod ran at that time, including that
// stream. A busy agent may see a stream begin before it sees the previous stream end, and so count one too many. If the gauges
// have shown the pod's size, a count of one more therefore raises the proof only when it is seen three times in a row.
func (e *Estimator) Started(running int) {
	const convincing = 3
	p := &e.proof
	isDoubtful := p.Full && e.mostReported == p.Running && running == p.Running+1
	if p.doubted++; isDoubtful && p.doubted < convincing {
		return
	}
	p.doubted = 0
	p.ran(running)
}

// Filled records that late first tokens show the pod to be full. running is the number of requests that the pod has
// started, although it was sent more.
func (e *Estimator) Filled(now time.Time, running int) {
	e.proof.filled(now, running)
	e.proof.backlogged = now
}

// Backlogged records that the first tokens of many streams are overdue. running is the number of requests that the pod
// runs. The overdue streams may only be waiting for the pod to read their prompts. The pod therefore counts as full only
// if, for three calls in a row, it stays at about the most requests that it has ever run.
func (e *Estimator) Backlogged(now time.Time, running int) {
	const lasting = 3
	p := &e.proof
	if p.Running > p.backlogAt+p.backlogAt/32 || running < p.Running-p.Running/fullTolerance {
		p.backlogAt, p.backlogs = p.Running, 0
	}
	if p.backlogs++; p.backlogs >= lasting {
		e.Filled(now, p.Running)
	}
}

// backloggedFor is how long a pod's limit stays tight after late first tokens have shown the pod to be full. In that time
// the pod gets only enough extra requests to show whether it can run more.
const backloggedFor = 30 * time.Second

// admits returns the load at which a pod that is proven full gets no more requests.
func (p *proof) admits(now time.Time) int {
	if now.Sub(p.backlogged) < backloggedFor {
		return p.Running + 2*p.Running/fullTolerance + 1
	}
	return withNextBatch(p.Running)
}

// Shown returns the proof that rests on the pod's observed behavior alone, ignoring any stated size.
func (e *Estimator) Shown() Proof { return e.proof.Proof }

// DropLimits discards all learned limits and measurements, and keeps only the proof. Call it when they may be out of date,
// as after a restart of the pod.
func (e *Estimator) DropLimits() { *e = Estimator{proof: e.proof} }

// Restore replaces the pod's proof by p, which is typically an earlier result of [Estimator.Shown].
func (e *Estimator) Restore(now time.Time, p Proof) {
	e.proof = proof{Proof: p, fullAt: p.Running, confirmed: now}
}

// Proof returns how many requests the pod can be relied on to run at once. size is the result of [Estimator.Size] for g.
// The proof can be lower than size.Slots, which may be a guess, or include a waiting batch or a limit that is being tested.
func (e *Estimator) Proof(g Given, size Size) Proof {
	switch {
	case g.stated() > 0:
		return Proof{size.Slots, true}
	case g.Batch > 0:
		return Proof{min(size.Slots, max(g.Batch, e.scheduler.running, e.proof.Running)), true}
	default:
		isLimited := size.Basis == Found && size.Slots <= e.proof.Running
		return Proof{min(size.Slots, e.proof.Running), e.proof.Full || isLimited}
	}
}

const (
	// retestAfter is how long requests of low priority are limited by the size at which a pod was last found full. They are
	// then allowed to fill the pod again, because under that limit the pod could never show that it has become larger.
	retestAfter = 15 * time.Minute

	// provingShare is the least share of a guessed size that requests of low priority may fill. A guess is twice the proof,
	// so this share exceeds the proof and lets the pod prove more.
	provingShare core.Permille = 750
)

// Share returns the load at which the pod gets no more requests of low priority. If the pod's size is known, that load is the
// fraction share of the size. While the size is unknown or due to be tested again, the load is high enough to reveal it.
func (e *Estimator) Share(now time.Time, g Given, size Size, share core.Permille) int {
	part := func(whole int, share core.Permille) int { return max(1, whole*int(share)/int(core.Whole)) }
	isStale := g.stated() == 0 && g.Batch == 0 && e.proof.Full && now.Sub(e.proof.confirmed) >= retestAfter
	switch proof := e.Proof(g, size); {
	case proof.Full && !isStale:
		return part(proof.Running, share)
	case g.Gauged && !isStale:
		return part(size.Slots, max(share, provingShare))
	default:
		return 2 * size.Slots
	}
}

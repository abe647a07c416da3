package capacity

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Proof is what a pod has shown, or what is stated for it.
type Proof struct {
	// Running is how many requests it runs at once. Unless Full is set, it may be able to run more.
	Running int
	Full    bool
}

// proof lasts until evidence contradicts it.
type proof struct {
	Proof
	fullAt              int       // Running when the pod was last full
	confirmed           time.Time // when that was
	backlogged          time.Time // when first tokens last showed it
	backlogAt, backlogs int       // Running at the latest calls of Backlogged, and how many had that value
	doubted             int       // how many calls of Started in a row were ignored
}

// fullTolerance is the divisor that gives how many more requests than when it was full a pod may run by chance.
const fullTolerance = 8

func (p *proof) ran(running int) {
	p.Running = max(p.Running, running)
	if running > p.fullAt+p.fullAt/fullTolerance {
		p.Full, p.backlogged = false, time.Time{}
	}
}

// isByStreams reports whether first tokens have shown the pod full, which is more exact than its throughput.
func (p *proof) isByStreams() bool { return p.Full && !p.backlogged.IsZero() }

// filled records that the pod ran no more than so many requests although it held more. That may have a passing cause, so
// each time takes at most a quarter from the proof. A pod that runs nothing is not full: its requests wait for something
// else, such as the compilation of a grammar.
func (p *proof) filled(now time.Time, running int) {
	if running <= 0 {
		return
	}
	p.Running = max(running, p.Running*3/4)
	if p.Running == running {
		p.Full, p.fullAt, p.confirmed = true, running, now
	}
}

// Started records that the pod was seen to run so many requests. A busy agent may see a stream begin before it sees its
// predecessor end, so one request more refutes a size that the engine's gauges have shown only if it is seen repeatedly.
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

// Filled records that the pod started no more than so many requests, although it was sent more.
func (e *Estimator) Filled(now time.Time, running int) {
	e.proof.filled(now, running)
	e.proof.backlogged = now
}

// Backlogged records that many streams are overdue while the pod runs so many. They may only wait for their prompts to be
// read, so the pod is full only if it stays at the most that it has run.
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

// backloggedFor is how long a pod whose streams have shown it full gets just enough requests to show otherwise.
const backloggedFor = 30 * time.Second

// admits returns the limit of a full pod.
func (p *proof) admits(now time.Time) int {
	if now.Sub(p.backlogged) < backloggedFor {
		return p.Running + 2*p.Running/fullTolerance + 1
	}
	return withNextBatch(p.Running)
}

// Shown returns the proof that rests on the pod's behavior alone.
func (e *Estimator) Shown() Proof { return e.proof.Proof }

// DropLimits forgets all but the proof.
func (e *Estimator) DropLimits() { *e = Estimator{proof: e.proof} }

// Restore replaces the result of [Estimator.Shown] by an earlier one.
func (e *Estimator) Restore(now time.Time, p Proof) {
	e.proof = proof{Proof: p, fullAt: p.Running, confirmed: now}
}

// Proof returns what can be relied on for a pod of the given size. [Size.Slots] is more if it is a guess, or includes
// a waiting batch or a limit under test.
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
	// retestAfter is how long requests of low priority rely on a full pod's size. They keep it from showing a larger one.
	retestAfter = 15 * time.Minute

	// provingShare of a guess is more than the pod has proven, since a guess is twice that.
	provingShare regions.Permille = 750
)

// Share returns the load that leaves a pod only so full, for requests of low priority. While its size is unknown, that is
// the load that would reveal it.
func (e *Estimator) Share(now time.Time, g Given, size Size, share regions.Permille) int {
	part := func(whole int, share regions.Permille) int { return max(1, whole*int(share)/int(regions.Whole)) }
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

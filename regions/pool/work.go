package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

const (
	// overheadTokens is about how many tokens a pod could generate in the time that any request costs it.
	overheadTokens = 2

	// Up to 1/minorPart of a request's time or tokens may be unaccounted for.
	minorPart = 8
)

// The extremes between which the cost of a request lies on any hardware.
const (
	// While a pod generates one token, it reads between fewestRead and mostRead tokens of a prompt. A context of doublingTokens
	// takes up to twice as long for each token.
	fewestRead, mostRead = 10, 1000
	doublingTokens       = 50_000

	// A pod that runs several requests at once is taken to read at least fewestReadInBatch. A request shows no speed if the prompts
	// of others may have taken over mostHeldUp times as long as its own work.
	fewestReadInBatch = 50
	mostHeldUp        = 4

	// mostOverhead is the most tokens that a pod could generate in the time that any finished request costs it.
	mostOverhead = 10
)

// workSample is what a request shows about the speed of its pod.
type workSample struct {
	prompt, output float64       // the tokens that the pod has read, and generated for one choice, in took
	took           time.Duration // without waits for a slot or for the model to load
}

// work returns the size of the request, as the tokens that a typical pod generates in the same time.
func (s *workSample) work() float64 { return overheadTokens + s.prompt/readPerGenerated + s.output }

// slowestReading returns the most tokens that any pod generates in the time in which it reads a prompt.
func slowestReading(tokens float64) float64 { return tokens * (1 + tokens/doublingTokens) / fewestRead }

// demands counts what requests ask of a pod beyond their slots, since that delays its other requests.
type demands struct {
	// A pod reads texts in the order of their arrival. It reads a prompt with media whenever it has fetched them.
	texts, media prompts
	choices      int       // of the running requests, beyond the first of each
	overfull     time.Time // when choices last had to take turns, because the pod could not run them all
}

// prompts holds the slowestReading of all prompts so far, and of those that no longer wait to be read.
type prompts struct{ sent, read float64 }

// demand is a lease's part of its backend's demands.
type demand struct {
	reading   float64 // the slowestReading of its prompt
	unread    float64 // the same for the earlier texts that the pod may not have read at the claim
	textsSent float64 // demands.texts.sent after the claim
	mediaRead float64 // demands.media.read at the claim, plus its own prompt if that has media
	choices   int
	batch     int // the choices of all requests on the pod at the claim
	hasMedia  bool
}

// addDemand records what req, the lease's request, asks of its pod.
func (l *Lease) addDemand(req *core.Query) {
	all, reading := &l.backend.demands, slowestReading(float64(meter.Estimate(l.prompt.unseen)))
	l.demand = demand{reading: reading, unread: all.texts.sent - all.texts.read, mediaRead: all.media.read, choices: 1 + req.ExtraChoices, hasMedia: req.HasMedia}
	if req.HasMedia {
		all.media.sent += reading
		l.demand.mediaRead += reading
	} else {
		all.texts.sent += reading
	}
	l.demand.textsSent = all.texts.sent
	all.choices += l.demand.choices - 1
	l.demand.batch = l.arrival.inFlight + 1 + all.choices
	if all.choices > 0 && l.demand.batch > l.backend.parallel() {
		all.overfull = l.arrival.at
	}
}

// endDemand removes the lease's request, which has ended, from its backend's demands.
func (l *Lease) endDemand() {
	all := &l.backend.demands
	all.choices -= l.demand.choices - 1
	if !l.stream.producing {
		l.endMedia()
	}
}

// endMedia records that the lease's prompt, if it has media, no longer waits to be read.
func (l *Lease) endMedia() {
	if l.demand.hasMedia {
		l.backend.demands.media.read += l.demand.reading
	}
}

// recordRead records that the pod has answered the lease's request, and has therefore read all earlier texts too.
func (l *Lease) recordRead() {
	texts := &l.backend.demands.texts
	texts.read = max(texts.read, l.demand.textsSent)
}

// mediaMeanwhile returns the slowestReading of the other prompts with media that the pod may have read since the claim.
func (l *Lease) mediaMeanwhile() float64 { return l.backend.demands.media.sent - l.demand.mediaRead }

// weigh counts the work of w, a sample of the lease's finished request, under each of the extreme assumptions about the
// hardware. A pod that reads slowly is also held up by the prompts of other requests, and ok is false if those may have taken
// most of the time. At worst, a request slows with its context, and with the square root of its batch.
func (l *Lease) weigh(now time.Time, w workSample) (_ speedSample, ok bool) {
	b, own := l.backend, &l.demand
	engines := float64(max(1, b.workers.scale(1), b.pod.ranks.count()))
	batch := float64(max(own.batch, b.load(now)+b.demands.choices+own.choices)) / engines
	crowding := math.Sqrt(max(1, batch)) * (1 + float64(meter.Estimate(int(l.prompt.size.prompt)))/doublingTokens)
	others := b.demands.texts.sent - own.textsSent + l.mediaMeanwhile()
	if w.prompt > 0 { // earlier texts delay only the first token
		others += own.unread
	}
	others = max(0, others) / engines * fewestRead / fewestReadInBatch
	fast, slow := w.prompt/mostRead, slowestReading(w.prompt)
	alone, crowded := 1+w.output, (1+mostOverhead+w.output)*crowding
	works := extremes{fast + alone, slow + others + alone, fast + crowded, slow + others + crowded}
	return speedSample{workSample: w, works: works}, others <= mostHeldUp*(slow+alone)
}

// sampleWork returns what the lease's request, which was served with out, shows about speed. running is the estimated part of
// its duration that it did not spend in the pod's queue. ok is false if the request shows nothing, because its time may have
// gone to something that its sizes do not show.
//
// A stream whose tokens came one by one counts from its first token on, because media, a model's load, a cache miss and a queue
// all delay only that token. Any other request, and a very short stream, counts as a whole if none of those can have occurred.
func (l *Lease) sampleWork(out *core.Outcome, running time.Duration) (s workSample, ok bool) {
	tokens := cmp.Or(out.OutputTokens, int(meter.Estimate(out.Answer)))
	s.output = float64(tokens) / float64(l.demand.choices)
	least, most := l.tokensRead(out)
	s.prompt = least
	mayHaveMissed := (most-least)/readPerGenerated > s.work()/2
	isClear := !mayHaveMissed && !l.demand.hasMedia && !l.backend.mayAwaitLoad(l.arrival.at) && !l.mayHaveWaited()

	generating := out.Took - l.stream.ttft.Duration()
	switch {
	case out.Resumed, out.Blocked > out.Took/minorPart, !l.backend.demands.overfull.Before(l.arrival.at):
		return s, false
	case l.stream.ttft > 0 && generating > out.Took/minorPart && !withholds(out) && (s.output > mostOverhead || s.output > 1 && !isClear):
		return workSample{output: s.output - 1, took: generating}, true
	default:
		s.took = running
		return s, isClear
	}
}

// withholds reports whether a stream had clearly fewer events than tokens. Its pod may then have generated many before the first event.
func withholds(out *core.Outcome) bool {
	return out.Events > 0 && out.OutputTokens-out.Events > overheadTokens+out.OutputTokens/minorPart
}

// tokensRead returns the fewest and the most tokens of the prompt that the pod may have had to read. They differ if the pod
// was sent the text before, and the engine does not report what it still had.
func (l *Lease) tokensRead(out *core.Outcome) (least, most float64) {
	most = float64(out.PromptTokens)
	if most == 0 {
		most = float64(meter.Estimate(out.Prompt))
	}
	if out.CachedTokens > 0 || out.PromptTokens > 0 && l.backend.cache.retention.HasHit() {
		most = max(0, most-float64(out.CachedTokens))
		return most, most
	}
	if size := l.prompt.size.prompt; size > 0 {
		return most * float64(l.prompt.unseen) / float64(size), most
	}
	return most, most
}

// mayHaveWaited reports whether the lease's request, which has ended, may have waited inside its pod for another to end.
func (l *Lease) mayHaveWaited() bool {
	b := l.backend
	if othersEnded := b.requests.ended - 1 - l.arrival.ended; othersEnded == 0 && l.arrival.onlyOwn {
		return false
	}
	hasOtherModels := !l.arrival.onlyOwn && b.pod.memory.onDemand
	return l.mayBeQueued() || l.arrival.inFlight >= b.parallel() || hasOtherModels
}

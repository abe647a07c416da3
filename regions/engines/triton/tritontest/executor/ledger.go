package executor

import (
	"sync"
	"sync/atomic"
	"time"
)

// End is the outcome of a request, as seen by the pod.
type End string

// Request outcomes. A client can have received a complete response only for Completed, Failed
// and Rejected.
const (
	// Running means the response is incomplete and has no outcome yet.
	Running End = ""
	// Completed means the whole response was written to the socket.
	Completed End = "completed"
	// Failed means the response is an error or ends with an in-band error.
	Failed End = "failed"
	// Rejected means the request never ran because the queue was full or timed out.
	Rejected End = "rejected"
	// Canceled means the client disconnected from a stream.
	Canceled End = "canceled"
	// Undelivered means the client disconnected from a non-streaming request.
	Undelivered End = "undelivered"
	// Cut means the pod closed the connection (Crash, CutStreams or the exit timeout).
	Cut End = "cut"
)

// Values of Record.Frontend.
const (
	HTTP   = "http"
	GRPC   = "grpc"
	OpenAI = "openai"
)

// Stats counts a model's requests across pod restarts. A request is counted once it is decoded
// and its model is found. Started always equals InFlight plus the six outcome counters.
type Stats struct {
	Started  int64 // submitted to the model
	InFlight int64 // queued, running or still writing the response
	Peak     int64 // maximum of InFlight
	Batch    int64 // largest batch; at most Model.Slots

	Completed, Failed, Rejected, Canceled, Undelivered, Cut int64

	CutStreams int64 // subset of Cut: streams that had sent at least one byte
	CutUnseen  int64 // subset of Cut: requests that had sent nothing
	Tokens     int64 // tokens generated
}

// Record describes a finished request.
type Record struct {
	Seq       int64     // sequence number in start order, from 1
	ID        string    // as given by the client, may be empty
	Model     string    // name of the model
	Frontend  string    // "http", "grpc" or "openai"
	Stream    bool      // whether the client requested streaming
	Started   time.Time // when it was decoded
	FirstByte time.Time // when the first response byte was written; zero if none was
	Bytes     int64     // response size, including headers and framing
	Tokens    int64     // tokens generated
	End       End       // outcome
}

// Job tracks an in-flight request.
type Job struct {
	ledger *Ledger
	stats  *Stats // guarded by the ledger's lock
	record Record // fields known at Begin; read-only
	tokens atomic.Int64

	mu        sync.Mutex // guards the fields below
	firstByte time.Time
	sent      int64
	end       End
}

// Ledger keeps a pod's request counters and a bounded log of finished requests.
type Ledger struct {
	mu     sync.Mutex
	seq    int64
	models map[string]*Stats
	log    []Record // oldest first
	size   int
}

// NewLedger returns a ledger for the given models that logs the last size requests.
func NewLedger(models []string, size int) *Ledger {
	l := &Ledger{models: make(map[string]*Stats), size: size}
	for _, name := range models {
		l.models[name] = new(Stats)
	}
	return l
}

// Begin starts a job.
func (l *Ledger) Begin(frontend string, m Model, q Request, stream bool) *Job {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seq++
	s := l.models[m.Name]
	s.Started++
	s.InFlight++
	s.Peak = max(s.Peak, s.InFlight)
	return &Job{ledger: l, stats: s, record: Record{
		Seq: l.seq, ID: q.ID, Model: m.Name, Frontend: frontend, Stream: stream, Started: time.Now(),
	}}
}

// Wrote records that n response bytes were written.
func (j *Job) Wrote(n int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if n > 0 && j.sent == 0 {
		j.firstByte = time.Now()
	}
	j.sent += int64(n)
}

// Streams reports whether the job is a stream that has started sending and not yet ended.
func (j *Job) Streams() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.record.Stream && j.sent > 0 && j.end == Running
}

// Ended sets the provisional outcome. Settle finalizes it after the last write, when it is known
// whether the whole response was sent.
func (j *Job) Ended(end End) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.end = end
}

// Settle records the job's final outcome. whole is true if the entire response was sent. An
// incomplete response is attributed to the pod if cut is true, and to a client disconnect
// otherwise.
func (j *Job) Settle(whole, cut bool) {
	j.mu.Lock()
	end := j.end
	switch {
	case end != Running && whole:
	case cut:
		end = Cut
	case j.record.Stream || end == Canceled:
		end = Canceled
	default:
		end = Undelivered
	}
	r := j.record
	r.FirstByte, r.Bytes, r.Tokens, r.End = j.firstByte, j.sent, j.tokens.Load(), end
	j.mu.Unlock()
	j.ledger.settle(j.stats, r)
}

func (l *Ledger) batch(model string, size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.models[model]
	s.Batch = max(s.Batch, int64(size))
}

func (l *Ledger) settle(s *Stats, r Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.InFlight--
	s.Tokens += r.Tokens
	switch r.End {
	case Completed:
		s.Completed++
	case Failed:
		s.Failed++
	case Rejected:
		s.Rejected++
	case Canceled:
		s.Canceled++
	case Undelivered:
		s.Undelivered++
	default:
		s.Cut++
		if r.Bytes == 0 {
			s.CutUnseen++
		} else if r.Stream {
			s.CutStreams++
		}
	}
	l.log = append(l.log, r)
	l.log = l.log[max(0, len(l.log)-l.size):]
}

// Stats returns a model's counters, or zero for an unknown model.
func (l *Ledger) Stats(model string) Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.models[model]; s != nil {
		return *s
	}
	return Stats{}
}

// Records returns the most recent finished requests in order of completion.
func (l *Ledger) Records() []Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]Record{}, l.log...)
}

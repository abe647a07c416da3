package meter

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
)

// Account is a request's record while the request runs. The gateway passes it to the proxy in the
// request's context, and the proxy fills in what happened upstream. Only the handler's goroutine
// may use it.
type Account struct {
	usage.Record
	Shape Shape
	// OnPod is how long one pod worked on the request, if it was served without resuming or if Unseen is set.
	OnPod   time.Duration
	PodWait PodWait
	// Unseen reports that the client left before a response that is not streamed had shown its output.
	Unseen bool
	// Delegated reports that the request spilled over from a region that cannot count its tokens.
	Delegated bool
	// HandedBack reports that the region has lost the stream's pod, and has asked the caller to continue it elsewhere.
	HandedBack bool
	// IdledOut means that a gRPC stream was ended for lack of requests, with none outstanding.
	IdledOut bool
	// Progress, if not nil, is called when inferences finish while a gRPC stream stays open. Their tokens
	// are not added to Record.
	Progress func(Progress)
	// SetPrompt, if not nil, makes req describe the prompt of a later message on a gRPC stream. Any goroutine may use it.
	SetPrompt func(req *core.Request, message []byte)

	cache atomic.Value // holds a Cache once a response is relayed; see cache.go

	// Permit, if not nil, is the right by which the request was accepted. Any goroutine may use it.
	Permit Permit
	// Quota, if not nil, must be reserved before the request starts.
	Quota core.Quota
	// Recall, if not nil, is called now and then, on another goroutine, while the request waits without any output. If it returns
	// true, the proxy refuses the request, so that the caller can send it to another model.
	Recall func() bool
	// ReportsUnmet marks a request of the proxy's own, which only tells another region of demand.
	ReportsUnmet bool
	// IsCheck marks an operator's test request, which counts nowhere.
	IsCheck bool

	// ArrivedFor and FailedFor are the models under which the proxy has counted the request's arrival and its failure, if any.
	ArrivedFor, FailedFor core.ModelName

	// Declined means that a request from another region was returned there unstarted, which is no failure.
	Declined bool
	// Arrived is when the gateway began to handle the request, and Received how much later the proxy got it.
	Arrived  time.Time
	Received time.Duration
	// Streamed reports that the output was a stream, and NoSlot that the request takes no slot.
	Streamed, NoSlot bool
	LowPriority      bool
	// Compared holds the times by which the request's region was chosen, if there was a choice.
	Compared []soonest.Estimate
	// Attempts lists the attempts that have ended; see [Account.AddAttempt].
	Attempts     []Attempt
	firstAttempt [1]Attempt
}

// Permit is a request's right to start.
type Permit interface {
	// IsWithdrawn reports whether the request's token has since been revoked, replaced, disabled or has expired. It is quick.
	IsWithdrawn(now time.Time) bool
}

// PodWait describes the wait inside its last pod of a request whose client left before any output.
type PodWait struct {
	Took time.Duration
	// Only reports that the pod never started the request.
	Only bool
	// Presumed reports that the engine has not said how many requests it runs. The prompt of a request that only waited is
	// then Unbilled: it costs nothing, but counts toward the limits per minute and day.
	Presumed bool
	Unbilled int64
}

// Progress describes an open gRPC stream. Its messages are numbered from 0.
type Progress struct {
	// Tokens are those of the inferences that have finished since the previous report.
	Tokens usage.Tokens
	// The messages before number Received have finished, except for those in Running.
	Received int
	Running  []int
	// Untracked reports that responses cannot be matched with the messages from number Received on. Ended is how
	// many of those messages are known to have finished since the previous report.
	Untracked bool
	Ended     int
}

type accountKey struct{}

// NewContext returns a context that carries a.
func NewContext(ctx context.Context, a *Account) context.Context {
	return context.WithValue(ctx, accountKey{}, a)
}

// FromContext returns the account in ctx, or a new one if ctx has none.
func FromContext(ctx context.Context) *Account {
	if a, ok := ctx.Value(accountKey{}).(*Account); ok {
		return a
	}
	return new(Account)
}

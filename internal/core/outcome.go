package core

import "time"

// End is the way a request on a pod ended.
type End uint8

// Request results. Only failures caused by the pod affect its health; invalid
// requests and client disconnects never do.
const (
	EndServed     End = iota + 1 // the response was complete
	EndClientGone                // the client disconnected or sent an invalid request
	EndPodLost                   // the connection to the pod failed or was lost
	EndPodError                  // the pod reported an internal error
	EndTimeout                   // the pod did not respond in time
	EndNotStarted                // released before anything was sent
	EndFailed                    // the pod returned an error that the request may have caused
	EndOverdue                   // the request's overall deadline passed
)

// String returns the name used in logs and metrics.
func (e End) String() string {
	names := [...]string{"unknown", "served", "client-gone", "pod-lost", "pod-error", "timeout", "not-started", "failed", "overdue"}
	if int(e) < len(names) {
		return names[e]
	}
	return names[0]
}

// Resumable reports whether a response that ended this way may be continued on
// another pod: the pod may be at fault, and has stopped generating.
func (e End) Resumable() bool { return e == EndPodLost || e == EndPodError || e == EndFailed }

// Outcome describes a finished request on a pod. It is reported exactly once
// per lease.
type Outcome struct {
	End      End
	TTFT     time.Duration // time from pod assignment to the first byte; 0 if none came
	Took     time.Duration // time from pod assignment to the end
	SawBytes bool          // the pod sent at least one response byte
	Prompt   int           // request bytes read before the response; 0 if unknown
	Answer   int           // response bytes received
	// Parts is true for a streamed response, whose first byte marks the first
	// token. A non-streamed response starts only when generation is complete.
	Parts bool
	// PromptTokens is the size of the prompt, and CachedTokens the part of it that the engine found in
	// its prefix cache. Each is 0 unless the engine reported it.
	PromptTokens, CachedTokens int
	// NoneCached reports that the engine gave its cached tokens as 0, and did not just omit them.
	NoneCached bool
	// OutputTokens is the size of the response, or 0 if its tokens were not counted.
	OutputTokens int
	// Events is the number of a stream's events that carried output, or 0 if they were not counted.
	Events int
	// Blocked is how long the gateway waited for the client to accept the response.
	Blocked time.Duration
	// Resumed means that the response came from several attempts, so the sizes do not show this pod's work.
	Resumed bool
}

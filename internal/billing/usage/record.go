// Package usage defines the record that a gateway keeps of each request, and what agents report to
// directors about those records: daily totals, recent requests and their statistics. It performs no I/O.
//
// pricing.go describes how a record was priced, and usersource.go and username.go how it gets its end user.
package usage

import (
	"encoding/json"
	"strconv"
	"time"
)

// Tokens is the number of tokens that a request used.
type Tokens struct {
	// Input is the size of the prompt. Cached is the part of Input that the engine read from its
	// prefix cache.
	Input  int64 `json:"input_tokens"`
	Cached int64 `json:"cached_tokens"`
	Output int64 `json:"output_tokens"`
	// Estimated is true if Input or Output was estimated because the engine did not report it, and CachedEstimated if Cached was.
	Estimated       bool `json:"estimated"`
	CachedEstimated bool `json:"cached_estimated,omitempty"`
	// NoneCached is true if the engine gave Cached as 0, and did not just omit it. It is not stored.
	NoneCached bool `json:"-"`
}

// Total returns the number of input and output tokens.
func (t Tokens) Total() int64 { return t.Input + t.Output }

// Plus returns the sum of t and u.
func (t Tokens) Plus(u Tokens) Tokens {
	return Tokens{
		Input: t.Input + u.Input, Cached: t.Cached + u.Cached, Output: t.Output + u.Output,
		Estimated: t.Estimated || u.Estimated, CachedEstimated: t.CachedEstimated || u.CachedEstimated,
	}
}

// Outcome says how a request ended.
type Outcome string

// The outcomes of a request.
const (
	Served      Outcome = "served"      // the response was complete and was not an error
	Refused     Outcome = "refused"     // Rhumb rejected the request before a pod started it
	Failed      Outcome = "failed"      // the client received an error and no output
	Interrupted Outcome = "interrupted" // the response began but could not be completed
	Abandoned   Outcome = "abandoned"   // the client disconnected
	Redirected  Outcome = "redirected"  // a director sent the client to a region
	// Open marks an interim record, which has the tokens of the inferences that have finished on a
	// gRPC stream, or those of a background response. The request's own record does not repeat them.
	Open Outcome = "open"
)

// Record describes one request. It never holds a prompt, a response or a secret. Its JSON encoding
// is a line of the usage file.
type Record struct {
	Time   time.Time `json:"time"` // when the request ended
	ID     string    `json:"request_id"`
	Key    string    `json:"key"`            // ID of the API key or subject of the token; empty without authentication
	Team   string    `json:"team,omitempty"` // the key's team at that time
	User   string    `json:"user,omitempty"` // as the client names it, if the key may name users
	Client string    `json:"client"`
	Route  string    `json:"route"`
	// Model is the model that served the request. RequestedModel is the name that the client sent,
	// which differs if it is an alias or a fallback was used.
	Model          string `json:"model"`
	RequestedModel string `json:"requested_model"`
	// Region is the region of the agent that wrote the record.
	Region string `json:"region"`
	// SpilledTo is the region that the request was passed to. SpilledFrom is set in that region's own
	// record, which has the pod. Only one of the two has the tokens, so that a sum over all records counts them once.
	SpilledTo   string `json:"spilled_to,omitempty"`
	SpilledFrom string `json:"spilled_from,omitempty"`
	Pod         string `json:"pod,omitempty"` // the last pod that was tried
	// Provider is the hosted provider that was tried last, if no pod or region was tried after it.
	Provider string `json:"provider,omitempty"`
	// Geography lists the labels of the last region or provider in which the request was tried, separated by commas.
	Geography string `json:"geography,omitempty"`

	Status     int     `json:"status"`
	GRPCStatus string  `json:"grpc_status,omitempty"`
	Outcome    Outcome `json:"outcome"`
	Reason     string  `json:"reason,omitempty"` // why the request was not served

	Took  Duration `json:"took_ms"`
	Queue Duration `json:"queue_ms"` // time spent waiting for a slot
	TTFT  Duration `json:"ttft_ms"`  // time from the end of the request body to the first output
	Tokens
	// PodCached is the cached tokens that the pod reported, which may include other tenants' prompts. It is not stored.
	PodCached int64 `json:"-"`
	Cost      Money `json:"cost,omitempty"` // of Tokens, at the prices of that time
	// Pricing says how Cost came about, so that reports can apply later corrections.
	Pricing Basis `json:"pricing,omitzero"`
	Retries int   `json:"retries"`
	Resumes int   `json:"resumes"`

	TraceID string `json:"trace_id,omitempty"`
	// Skipped is the number of refusals that were left out since the previous record of a refusal.
	Skipped int `json:"skipped,omitempty"`
	// Lost is the number of records before this one that the usage file lacks, because it could not be written.
	Lost int `json:"lost,omitempty"`
	// Run identifies one start of the agent, and Seq numbers its records from 1. Only the usage file has them.
	Run string `json:"run,omitempty"`
	Seq int64  `json:"seq,omitempty"`
}

// Duration is a [time.Duration] that JSON represents in milliseconds.
type Duration time.Duration

// MarshalJSON encodes d with a precision of one microsecond.
func (d Duration) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, float64(time.Duration(d).Microseconds())/1000, 'f', -1, 64), nil
}

// UnmarshalJSON decodes a number of milliseconds.
func (d *Duration) UnmarshalJSON(text []byte) error {
	var ms float64
	err := json.Unmarshal(text, &ms)
	*d = Duration(time.Duration(ms * float64(time.Millisecond)).Round(time.Microsecond))
	return err
}

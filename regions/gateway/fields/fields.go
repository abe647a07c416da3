// Package fields reads what a request asks of an engine: its size, its adapters, and the fields that could affect other
// clients. It refuses a request that engines could read in different ways.
package fields

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
)

// Request collects the fields of one request. Engines differ in which of several fields wins, so the largest value counts.
type Request struct {
	// Triton selects the rules of Triton's own APIs.
	Triton bool
	// Own lists the top-level fields that are particular to the request's route.
	Own Names
	// Allows reports whether the client may send a guarded field. If it is nil, the client may send any.
	Allows func(name string, kind Kind) bool
	// User, if it is set, receives the fields that name the user.
	User *User
	// Caches, Sequences and Labels are the secrets that make the request's cache salt, its sequence ID, and the names of its media
	// and sessions the tenant's own.
	Caches, Sequences, Labels tenant.Secret
	// RequestIDs, if it is set, is the secret whose prefix Triton's request IDs get.
	RequestIDs tenant.Secret
	// IsReplaced reports that another region has already replaced the client's salt.
	IsReplaced bool

	Samples, Candidates int
	Background          bool
	Adapters            []string
	// HasMembers reports that the engine gets a JSON object that is not empty, and HasSalt that the object has a cache_salt.
	HasMembers, HasSalt bool
	// HasOwnID reports that the ID of a JSON request to Triton has got its prefix.
	HasOwnID bool
	// BypassesCache means that the request tells llama.cpp to read its whole prompt.
	BypassesCache bool
	// Forbidden names a field that the client may not send, and that cannot be left out.
	Forbidden string
	// Incomplete reports that a request to Triton may have fields that could not be read.
	Incomplete bool

	maxTokens int
	unlimited bool     // a limit has a value such as -1
	limits    []string // the names of those that are set
	texts     []text
	edits     []edit    // in ascending order
	salts     [2]string // the client's, as the engine gets them: at the top level, and in a nested object
	media     int       // the number of names in content parts
	partition uint64    // a hash of the fields by which engines keep cached prompts apart
}

// MaxCount bounds the value of a field, so that products of them cannot overflow.
const MaxCount = 1 << 24

// SamplingParameters is the input in which Triton's vLLM backend takes a JSON object as a string.
const SamplingParameters = "sampling_parameters"

// SetInput records an input or a parameter of a request to Triton.
func (r *Request) SetInput(name, value string) {
	kind := tritonKind(name)
	if partitionsCache(name, kind) {
		r.addInputPartition(name, value)
	}
	r.set(name, kind, value)
}

// InputKind returns the name and the kind of an input tensor, if it is guarded. Triton reads a name up to its first zero byte.
func InputKind(name []byte) (string, Kind) {
	name, _, _ = bytes.Cut(name, []byte{0})
	if kind := kinds[string(name)]; kind == UnnamedAdapter || kind == Shared {
		return string(name), kind
	}
	return "", Ordinary
}

// RequireInput forbids the request unless the client may send the input tensor.
func (r *Request) RequireInput(name []byte) {
	if usual, kind := InputKind(name); kind != Ordinary {
		r.require(usual, kind)
	}
}

func (r *Request) set(name string, kind Kind, value string) {
	switch {
	case name == SamplingParameters && r.Triton:
		r.setSampling(value)
	case kind == Samples:
		r.Samples = max(r.Samples, count(value))
	case kind == Candidates:
		r.Candidates = max(r.Candidates, count(value))
	case kind == Limit:
		r.maxTokens = max(r.maxTokens, count(value))
		r.unlimited = r.unlimited || count(value) == 0
		r.limits = appendNew(r.limits, name)
	case kind == Switch && name == "background":
		r.Background = peek.IsTrue(value)
	case kind == Adapter:
		r.addAdapters(value)
	case kind == Shared && value == "false":
	case kind.Guarded():
		r.require(name, kind)
	}
}

func (r *Request) setSampling(object string) {
	o := peek.Object{Triton: true, Scalar: func(name, value string) {
		if name != SamplingParameters {
			r.SetInput(name, value)
		}
	}}
	if _, err := o.Write([]byte(object)); err != nil || !o.Enough() {
		r.require(SamplingParameters, UnnamedAdapter)
	}
}

// maxAdapters bounds the distinct adapters that are checked for one request.
const maxAdapters = 256

func (r *Request) addAdapters(names ...string) {
	for _, name := range names {
		if len(r.Adapters) == maxAdapters {
			r.require("lora_name", UnnamedAdapter)
		} else if name != "" {
			r.Adapters = appendNew(r.Adapters, name)
		}
	}
}

func appendNew(list []string, name string) []string {
	if slices.Contains(list, name) {
		return list
	}
	return append(list, name)
}

func (r *Request) allows(name string, kind Kind) bool { return r.Allows == nil || r.Allows(name, kind) }

// require forbids the request unless the client may send the field.
func (r *Request) require(name string, kind Kind) {
	if !r.allows(name, kind) {
		r.Forbidden = name
	}
}

// MaxTokens returns the largest limit on the tokens of a choice, or 0 if there is none.
func (r *Request) MaxTokens() int64 {
	if r.unlimited {
		return 0
	}
	return int64(r.maxTokens)
}

// States reports whether the request has the limit with the given name.
func (r *Request) States(limit string) bool { return slices.Contains(r.limits, limit) }

// count parses a number as leniently as engines do. It returns 0 if the value is not positive.
func count(value string) int {
	if n, _ := strconv.ParseFloat(strings.ReplaceAll(strings.TrimSpace(value), "_", ""), 64); n >= 1 {
		return int(min(n, MaxCount))
	}
	return 0
}

// spellings holds the listed fields that an object or a form has had so far.
type spellings []string

// add returns a field's kind, or an error if engines would disagree on whether the field counts.
func (seen *spellings) add(name string, own Names) (Kind, error) {
	switch kind, usual := own.kindOf(name); {
	case kind == Ordinary:
		return kind, nil
	case name != usual:
		return kind, peek.BodyError(fmt.Sprintf("only some engines read %q as %q; write it in lower case, and only once", name, usual))
	case slices.Contains(*seen, name):
		return kind, peek.BodyError(fmt.Sprintf("the body has %q twice", name))
	default:
		*seen = append(*seen, name)
		return kind, nil
	}
}

// FormField returns a function that records each field of a multipart form.
func (r *Request) FormField() func(name, value string) error {
	var seen spellings
	return func(name, value string) error {
		kind, err := seen.add(name, nil)
		outer, _, _ := strings.Cut(name, "[") // as in fallbacks[]
		if inside := kinds[outer]; inside == Nested || inside == Control {
			r.require(outer, Control)
		}
		if r.User != nil && name == "user" {
			r.User.user = value
		}
		r.set(name, kind, value)
		return err
	}
}

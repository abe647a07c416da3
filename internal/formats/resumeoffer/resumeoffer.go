// Package resumeoffer encodes what a region tells its caller about a stream, so that the caller can continue the stream
// elsewhere if the region is lost. The caller is another region or a client's proxy.
//
// A request with the header set to [Ask] gets an [Offer] in the same header of its response. A request that repeats
// an offer is served only by the same weights. It is otherwise authorized and billed like any request.
package resumeoffer

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Header is the name of the request and response header.
const Header = "Rhumb-Resume"

// Ask is the value with which a request asks for an offer.
const Ask = "ask"

// maxSize is the length of the longest header value that is parsed. It holds a percent-encoded model name.
const maxSize = 2 << 10

// Offer identifies what generates a stream. The zero value means that the stream cannot be continued.
type Offer struct {
	Weights core.Fingerprint
	// Engine is the name of the pod's engine, or empty if it is not known.
	Engine string
	// Model and Version are what an alias or a split resolved to. Version is 0 if the request names none.
	Model   core.ModelName
	Version int64
	// PromptTokens is the engine's count of the prompt, or 0 if it has not reported one.
	PromptTokens int
	// Measures means that the region's release can measure the output of a stream that it continues. Measured is the
	// result, if the request asked for that; see package resume.
	Measures bool
	Measured string
}

// String returns the header value.
func (o Offer) String() string {
	fields := url.Values{
		"weights": {fmt.Sprintf("%d.%x", o.Weights.Version, o.Weights.ConfigHash)},
		"model":   {string(o.Model)},
	}
	if o.Engine != "" {
		fields.Set("engine", o.Engine)
	}
	if o.Version != 0 {
		fields.Set("version", strconv.FormatInt(o.Version, 10))
	}
	if o.PromptTokens != 0 {
		fields.Set("prompt", strconv.Itoa(o.PromptTokens))
	}
	if o.Measures {
		fields.Set("measured", o.Measured)
	}
	return fields.Encode()
}

// Parse returns the offer in a header value, or the zero Offer if there is no valid one.
func Parse(value string) Offer {
	if len(value) <= len(Ask) || len(value) > maxSize {
		return Offer{}
	}
	fields, _ := url.ParseQuery(value) // a malformed field counts as absent
	versionText, hashText, _ := strings.Cut(fields.Get("weights"), ".")
	version, versionErr := strconv.ParseUint(versionText, 10, 32)
	hash, hashErr := strconv.ParseUint(hashText, 16, 64)
	if versionErr != nil || hashErr != nil || version == 0 && hash == 0 {
		return Offer{}
	}
	o := Offer{
		Weights: core.Fingerprint{Version: uint32(version), ConfigHash: hash},
		Engine:  fields.Get("engine"),
		Model:   core.ModelName(fields.Get("model")),
	}
	o.Measures, o.Measured = fields.Has("measured"), fields.Get("measured")
	o.Version, _ = strconv.ParseInt(fields.Get("version"), 10, 64) // 0 if it is absent
	if tokens, err := strconv.ParseUint(fields.Get("prompt"), 10, 31); err == nil {
		o.PromptTokens = int(tokens)
	}
	return o
}

// HandBack is part of the error with which a region ends a stream that it cannot continue, but that its caller may.
const HandBack = "this region cannot continue it"

package gateway

import (
	"strconv"

	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/peek"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// sizeFields are the fields of a request that determine how many tokens it can use.
type sizeFields struct {
	samples int // choices for each prompt
}

// maxSizeField bounds the value of a size field, so that products of them cannot overflow.
const maxSizeField = 1 << 24

// set records one field of a request.
func (f *sizeFields) set(key, value string) {
	if key == "n" || key == "n_cmpl" {
		f.samples = max(f.samples, sizeField(value))
	}
}

// sizeField parses a count as leniently as engines do. It returns 0 if the value is not a positive number.
func sizeField(value string) int {
	if n, _ := strconv.ParseFloat(value, 64); n >= 1 {
		return int(min(n, maxSizeField))
	}
	return 0
}

// largePrompt is the size from which a prompt is searched for attachments. The search takes another
// pass over the body, and attachments in a smaller prompt distort an estimate only a little.
const largePrompt = 32 << 10

// measure records the size of a JSON request's text and the number of its choices.
func (v *requestState) measure(o *peek.Object, body *client.Body) {
	size := o.PromptSize + o.ContextSize
	if size >= largePrompt && !o.Triton && v.spilled.From == "" {
		var found meter.Attachments
		_, _ = body.WriteTo(&found) // after a read error the estimate is merely higher
		size = max(1, size-found.Excess)
	}
	v.rec.PromptBytes = size
	v.rec.Shape = meter.Shape{Prompts: min(o.Prompts, maxSizeField), Samples: v.size.samples}
}

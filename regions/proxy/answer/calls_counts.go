package answer

import (
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/tensors"
)

// DelegateCounts sets whether the next destination is another region, which then asks its own model for token counts.
func (c *Calls) DelegateCounts(toRegion bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delegates = toRegion
}

// optionalCounts returns the counts that may be added to a client's request only for billing. vLLM's streams need
// theirs to resume.
func (c *Calls) optionalCounts(m *inferencepb.ModelInferRequest) tensors.Counts {
	if p := c.opts.Profile; !p.Counted || modelconfig.Family(p.Name) == modelconfig.VLLM {
		return nil
	}
	return tensors.FromCall(m).MissingCounts()
}

// frameLocked returns the encoded request for the current destination.
func (c *Calls) frameLocked(t *streamRequest) []byte {
	if !c.delegates || t.optional == nil {
		return t.frame
	}
	m := new(inferencepb.ModelInferRequest)
	_ = proto.Unmarshal(t.frame[prefix:], m) // it has been decoded or encoded before
	t.optional.Delegate(m)
	return appendMessage(nil, m)
}

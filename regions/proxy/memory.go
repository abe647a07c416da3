package proxy

import "github.com/rhumb-lb/rhumb/regions/proxy/answer"

const (
	// headerOverhead is the memory of a header's map entry and slice.
	headerOverhead = 64
	// hashSize is the memory of the hash of one block of a prompt.
	hashSize = 8
)

// memory returns the bytes that the caller and the proxy hold for the request, beyond what every request needs.
func (x *exchange) memory() int64 {
	bytes := x.req.Memory + x.body.Memory() + int64(len(x.in.RequestURI)+hashSize*cap(x.req.Blocks))
	for name, values := range x.in.Header {
		for _, value := range values {
			bytes += int64(headerOverhead + len(name) + len(value))
		}
	}
	if x.stream != nil {
		bytes += answer.RequestMemory(x.stream.Answer)
	}
	if x.counting != nil {
		bytes += int64(cap(x.counting.data))
	}
	return bytes
}

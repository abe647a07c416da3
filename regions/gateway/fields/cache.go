package fields

import (
	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// CachePartition returns a hash of the tenant and of the fields by which engines keep cached prompts apart, or 0 without any.
func (r *Request) CachePartition() uint64 { return r.Caches.Partition() + r.partition }

// partitionsCache reports whether an engine reuses a prompt only for requests with the same value of a field.
func partitionsCache(name string, kind Kind) bool {
	// A client sends an adapter's weights once, and from then on only its lora_task_id.
	selectsAdapter := kind == Adapter || kind == UnnamedAdapter
	if selectsAdapter {
		return name != "lora_weights"
	}
	return name == engine.SaltField || name == "extra_key"
}

// addPartition adds a field to [Request.CachePartition]. The order of the fields does not matter.
func (in *object) addPartition(name string, value span) {
	digest := xxhash.New()
	_, _ = digest.WriteString(name)                        // never fails
	_ = in.body.WriteRange(digest, value.start, value.end) // a body that cannot be read is not sent either
	in.partition += digest.Sum64()
}

// addInputPartition is like addPartition for an input or a parameter of a request to Triton.
func (r *Request) addInputPartition(name, value string) {
	r.partition += xxhash.Sum64String(name + "=" + value)
}

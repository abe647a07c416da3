package fields

import "github.com/cespare/xxhash/v2"

// partitionsCache reports whether an engine reuses a prompt only for requests with the same value of a field.
func partitionsCache(name string, kind Kind) bool {
	// A client sends an adapter's weights once, and from then on only its lora_task_id.
	selectsAdapter := kind == Adapter || kind == UnnamedAdapter
	if selectsAdapter {
		return name != "lora_weights"
	}
	return name == "cache_salt" || name == "extra_key"
}

// addPartition adds a field to [Request.CachePartition]. The order of the fields does not matter.
func (in *object) addPartition(name string, value span) {
	digest := xxhash.New()
	_, _ = digest.WriteString(name)                        // never fails
	_ = in.body.WriteRange(digest, value.start, value.end) // a body that cannot be read is not sent either
	in.CachePartition += digest.Sum64()
}

// addInputPartition is like addPartition for an input or a parameter of a request to Triton.
func (r *Request) addInputPartition(name, value string) {
	r.CachePartition += xxhash.Sum64String(name + "=" + value)
}

package listing

import (
	"cmp"
	"encoding/json"
)

// MaxMeta is the largest "meta" object that is kept. llama.cpp's has about 150 bytes.
const MaxMeta = 4 << 10

// Details holds the fields of a model list's entry that clients rely on, so that the gateway can repeat them.
// Other fields are left out because they differ in each response or describe the process and not the model.
type Details struct {
	// Root is the path or repository of the weights. Benchmark tools load the tokenizer from it.
	Root   string `json:"root,omitempty"`
	Parent string `json:"parent,omitempty"`
	// MaxModelLen is the context size in vLLM and SGLang, and ContextWindow in NVIDIA Dynamo.
	MaxModelLen   int64    `json:"max_model_len,omitempty"`
	ContextWindow int64    `json:"context_window,omitempty"`
	Meta          metaJSON `json:"meta,omitempty"` // llama.cpp
}

// metaJSON is a JSON value as text, which keeps Details comparable.
type metaJSON string

func (m metaJSON) MarshalJSON() ([]byte, error) { return []byte(m), nil }

func (m *metaJSON) UnmarshalJSON(text []byte) error {
	if len(text) <= MaxMeta && string(text) != "null" {
		*m = metaJSON(text)
	}
	return nil
}

// Merge combines the details of two pods of a model. It keeps the smaller context size, which fits both.
func (d Details) Merge(other Details) Details {
	smaller := func(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }
	return Details{
		Root:          cmp.Or(d.Root, other.Root),
		Parent:        cmp.Or(d.Parent, other.Parent),
		MaxModelLen:   smaller(d.MaxModelLen, other.MaxModelLen),
		ContextWindow: smaller(d.ContextWindow, other.ContextWindow),
		Meta:          cmp.Or(d.Meta, other.Meta),
	}
}

// Bytes returns the size of the weights, or 0 if the entry does not say.
func (d Details) Bytes() int64 {
	var meta struct {
		Size int64 `json:"size"`
	}
	if d.Meta != "" {
		_ = json.Unmarshal([]byte(d.Meta), &meta) // a field of an unexpected type stays empty
	}
	return max(0, meta.Size)
}

// Context returns the tokens that one request may have, or 0 if the entry does not say.
func (d Details) Context() int64 {
	var meta struct {
		Context int64 `json:"n_ctx"` // of one slot
	}
	if d.Meta != "" {
		_ = json.Unmarshal([]byte(d.Meta), &meta) // a field of an unexpected type stays empty
	}
	return max(0, cmp.Or(d.MaxModelLen, d.ContextWindow, meta.Context))
}

package rhumbtest

// BytesCodec is a gRPC codec that passes a *[]byte through unchanged. Tests use it to
// send malformed messages.
type BytesCodec struct{}

// Name returns the name of the protobuf codec, which this one replaces.
func (BytesCodec) Name() string { return "proto" }

// Marshal returns the bytes that v points to.
func (BytesCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }

// Unmarshal stores data in v.
func (BytesCodec) Unmarshal(data []byte, v any) error { *v.(*[]byte) = data; return nil }

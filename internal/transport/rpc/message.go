package rpc

import "google.golang.org/protobuf/encoding/protowire"

// Message builds the small protobuf messages that the gateway sends itself. Add fields in
// numerical order. Zero values are omitted, as in proto3.
type Message []byte

// Bool appends a bool field.
func (m Message) Bool(field int, v bool) Message { return m.Enum(field, protowire.EncodeBool(v)) }

// Enum appends a varint field.
func (m Message) Enum(field int, v uint64) Message {
	if v == 0 {
		return m
	}
	return protowire.AppendVarint(protowire.AppendTag(m, protowire.Number(field), protowire.VarintType), v)
}

// String appends a string field.
func (m Message) String(field int, v string) Message {
	if v == "" {
		return m
	}
	return protowire.AppendString(protowire.AppendTag(m, protowire.Number(field), protowire.BytesType), v)
}

package resume

import (
	"encoding/binary"
	"math"
	"strconv"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// maxElements bounds the elements decoded per tensor. Only the list of stop strings has more than
// one element, so the limit is just above maxStops.
const maxElements = maxStops + 1

// tensor is a gRPC input or output, with either raw or typed contents.
type tensor struct {
	datatype string
	shape    []int64
	contents *inferencepb.InferTensorContents
	raw      []byte
	isRaw    bool
}

// json encodes the tensor as a scalar or a list. It returns false for an unsupported type, too
// many elements or a shape mismatch.
func (t tensor) json() ([]byte, bool) {
	n := int64(1)
	for _, d := range t.shape {
		if d < 0 || d > maxElements || n*d > maxElements {
			return nil, false
		}
		n *= d
	}
	elements, ok := t.typed()
	if t.isRaw {
		elements, ok = t.unpacked()
	}
	if !ok || int64(len(elements)) != n || n == 0 {
		return nil, false
	}
	if n == 1 {
		return elements[0], true
	}
	return list(elements), true
}

// typed returns the elements of the typed contents as JSON.
func (t tensor) typed() ([][]byte, bool) {
	c := t.contents
	if len(c.GetBytesContents())+len(c.GetBoolContents())+len(c.GetIntContents())+len(c.GetUintContents())+
		len(c.GetInt64Contents())+len(c.GetUint64Contents())+len(c.GetFp32Contents())+len(c.GetFp64Contents()) > maxElements {
		return nil, false
	}
	switch t.datatype {
	case "BYTES":
		return encodeEach(c.GetBytesContents(), quoted), true
	case "BOOL":
		return encodeEach(c.GetBoolContents(), func(v bool) []byte { return strconv.AppendBool(nil, v) }), true
	case "INT32":
		return encodeEach(c.GetIntContents(), count), true
	case "UINT32":
		return encodeEach(c.GetUintContents(), count), true
	case "INT64":
		return encodeEach(c.GetInt64Contents(), count), true
	case "UINT64":
		return encodeEach(c.GetUint64Contents(), func(v uint64) []byte { return strconv.AppendUint(nil, v, 10) }), true
	case "FP32":
		return encodeEach(c.GetFp32Contents(), func(v float32) []byte { return number(float64(v)) }), true
	default:
		return nil, false
	}
}

func encodeEach[T any](values []T, encode func(T) []byte) (list [][]byte) {
	for _, v := range values {
		list = append(list, encode(v))
	}
	return list
}

// unpacked returns the elements of the raw contents as JSON. They are little-endian, and
// strings have a four-byte length prefix.
func (t tensor) unpacked() (list [][]byte, ok bool) {
	size := map[string]int{"BYTES": 4, "BOOL": 1, "INT32": 4, "UINT32": 4, "INT64": 8, "UINT64": 8, "FP32": 4}[t.datatype]
	if size == 0 {
		return nil, false
	}
	for b := t.raw; len(b) > 0; {
		if len(b) < size || len(list) == maxElements {
			return nil, false
		}
		head := b[:size]
		b = b[size:]
		switch t.datatype {
		case "BYTES":
			n := binary.LittleEndian.Uint32(head)
			if uint64(n) > uint64(len(b)) {
				return nil, false
			}
			list = append(list, appendQuoted(nil, string(b[:n])))
			b = b[n:]
		case "BOOL":
			list = append(list, strconv.AppendBool(nil, head[0] != 0))
		case "INT32":
			list = append(list, strconv.AppendInt(nil, int64(int32(binary.LittleEndian.Uint32(head))), 10)) //nolint:gosec // the bits are a signed number
		case "UINT32":
			list = append(list, strconv.AppendUint(nil, uint64(binary.LittleEndian.Uint32(head)), 10))
		case "INT64":
			list = append(list, strconv.AppendInt(nil, int64(binary.LittleEndian.Uint64(head)), 10)) //nolint:gosec // the bits are a signed number
		case "UINT64":
			list = append(list, strconv.AppendUint(nil, binary.LittleEndian.Uint64(head), 10))
		case "FP32":
			list = append(list, number(float64(math.Float32frombits(binary.LittleEndian.Uint32(head)))))
		}
	}
	return list, true
}

// number encodes v as JSON. NaN and infinities become the string "NaN".
func number(v float64) []byte {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return []byte(`"NaN"`)
	}
	return strconv.AppendFloat(nil, v, 'g', -1, 64)
}

// pack returns t with a JSON value as its only element, or false if the type does not match.
func (t tensor) pack(value []byte) (tensor, bool) {
	c := &inferencepb.InferTensorContents{}
	text, isText := asString(value)
	count, isCount := asCount(value)
	var raw []byte
	switch {
	case t.datatype == "BYTES" && isText:
		c.BytesContents = [][]byte{[]byte(text)}
		raw = append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text...) //nolint:gosec // a message is shorter than 4 GiB
	case t.datatype == "BOOL":
		c.BoolContents = []bool{string(value) == "true"}
		raw, _ = binary.Append(nil, binary.LittleEndian, c.BoolContents) // cannot fail for bools
	case t.datatype == "INT32" && isCount:
		c.IntContents = []int32{int32(count)} //nolint:gosec // asCount keeps to 31 bits
		raw = binary.LittleEndian.AppendUint32(nil, uint32(count))
	case t.datatype == "UINT32" && isCount:
		c.UintContents = []uint32{uint32(count)} //nolint:gosec // asCount keeps to 31 bits
		raw = binary.LittleEndian.AppendUint32(nil, uint32(count))
	case t.datatype == "INT64" && isCount:
		c.Int64Contents = []int64{int64(count)}
		raw = binary.LittleEndian.AppendUint64(nil, uint64(count))
	case t.datatype == "UINT64" && isCount:
		c.Uint64Contents = []uint64{uint64(count)}
		raw = binary.LittleEndian.AppendUint64(nil, uint64(count))
	default:
		return tensor{}, false
	}
	if t.isRaw {
		t.raw = raw
	} else {
		t.contents = c
	}
	return t, true
}

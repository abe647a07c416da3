package peek

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"
)

// ErrCompressed is returned for a compressed message. The caller of [Messages]
// must decompress messages first.
const ErrCompressed = BodyError("compressed messages are not taken: send without grpc-encoding")

const (
	errNoMessage = BodyError("the gRPC message is not valid protobuf for this method")
	errNameTwice = BodyError("the gRPC message sets model_name twice")
	errLate      = BodyError("the gRPC message must have its id and parameters before its tensors, as protobuf libraries write it")
	errNameLong  = BodyError("the model's name must have at most 255 bytes")
	errOther     = BodyError("all messages of a gRPC call must name the same model, unless they are on a stream and begin with model_name")
)

// prefixSize is the length of a gRPC message header: a compression flag and a four-byte length.
const prefixSize = 5

// Numbers of fields in Triton's ModelInferRequest.
const (
	IDField         = 3
	ParametersField = 4
	InputsField     = 5
)

// IsLeading reports whether a field of a ModelInferRequest is one of those before its tensors.
func IsLeading(number protowire.Number, wire protowire.Type) bool {
	return number <= ParametersField && wire == protowire.BytesType
}

// maxField is the size of the largest field that is passed to [Messages.Field].
const maxField = 512

// Messages incrementally scans length-prefixed gRPC messages for field 1, the model name in
// Triton's requests. It rejects a message that repeats the field, since protobuf would use the last
// value. It also rejects a later message that names another model. The zero value is ready to use.
type Messages struct {
	// Model is the name in the first message.
	Model string
	// First is true once the first message's model name has been read or found missing.
	First bool
	// Field, if set, is called with the number and content of each other
	// length-delimited field of at most 512 bytes. It must not retain the content.
	Field func(number int, content []byte)
	// Input, if set, is called with the first 512 bytes of the name of each input tensor. It must not retain them. An error
	// ends the scan.
	Input func(name []byte) error
	// NeedsOrder rejects a parameter that follows a field that is not leading.
	NeedsOrder bool
	// NeedsIDFirst does the same for the request's ID.
	NeedsIDFirst bool
	// HasLargeParameter is true once a parameter was too large for Field.
	HasLargeParameter bool
	// HasID is true once a message has had a request ID.
	HasID bool

	err error

	prefix [prefixSize]byte
	have   int    // bytes read into prefix
	left   uint32 // bytes left in the message
	state  fieldState
	shift  uint   // bit position in the current varint
	number uint64 // value of the current varint so far
	skip   uint64 // bytes left to skip
	field  int    // number of the current field
	text   []byte // content of the current field, if it is kept
	want   uint64 // full length of the current field's content
	named  bool   // field 1 was seen in this message
	isLate bool   // this message's leading fields have ended

	inInput    bool   // the current field is one of an input tensor, and left counts that tensor's bytes
	afterInput uint32 // bytes of the message after that tensor
}

// fieldState is the scanner's state.
type fieldState uint8

const (
	fieldTag fieldState = iota
	fieldVarint
	fieldLength
	fieldName // the length of field 1
	fieldText // the content of a field that is kept
	fieldSkip
	fieldInput // the length of an input tensor has just been read
)

// Enough reports whether the first message's model is known.
func (m *Messages) Enough() bool { return m.First }

// Write scans the next bytes of the body.
func (m *Messages) Write(p []byte) (int, error) {
	total := len(p)
	for len(p) > 0 && m.err == nil {
		p = p[m.step(p):]
	}
	if m.err != nil {
		return 0, m.err
	}
	return total, nil
}

// step consumes a prefix of p and returns its length.
func (m *Messages) step(p []byte) int {
	if m.left == 0 {
		return m.head(p)
	}
	p = p[:min(len(p), int(m.left))]
	n := 1
	switch m.state {
	case fieldText:
		n = min(len(p), int(m.want)-len(m.text))
		m.text = append(m.text, p[:n]...)
	case fieldSkip:
		n = int(min(uint64(len(p)), m.skip))
		m.skip -= uint64(n)
	default:
		m.err = m.varint(p[0])
	}
	m.left -= uint32(n)
	m.settle()
	return n
}

// head consumes a message's five-byte header.
func (m *Messages) head(p []byte) int {
	n := copy(m.prefix[m.have:], p)
	if m.have += n; m.have < prefixSize {
		return n
	}
	switch m.prefix[0] {
	case 0:
	case 1:
		m.err = ErrCompressed
	default:
		m.err = errNoMessage
	}
	m.have, m.left = 0, binary.BigEndian.Uint32(m.prefix[1:])
	m.state, m.named, m.isLate, m.text = fieldTag, false, false, m.text[:0]
	m.shift, m.number = 0, 0
	m.settle()
	return n
}

// settle completes the current field and message if all their bytes have been read.
func (m *Messages) settle() {
	if m.err != nil {
		return
	}
	if m.state == fieldText && len(m.text) == int(m.want) {
		switch {
		case m.inInput:
			m.err = m.Input(m.text)
		case m.field == 1:
			m.named, m.err = true, m.check(string(m.text))
		default:
			m.Field(m.field, m.text)
			if m.field == InputsField && m.Input != nil {
				m.err = m.nameSmallInput(m.text)
			}
		}
		m.state, m.text = fieldSkip, m.text[:0]
	}
	if m.state == fieldSkip && m.skip == 0 {
		m.state = fieldTag
	}
	if m.state == fieldInput && m.skip <= uint64(m.left) {
		m.inInput, m.afterInput, m.left = true, m.left-uint32(m.skip), uint32(m.skip)
		m.state, m.skip = fieldTag, 0
	} else if m.state == fieldInput {
		m.err = errNoMessage
	}
	if m.inInput && m.left == 0 && m.state == fieldTag && m.shift == 0 {
		m.inInput, m.left = false, m.afterInput
	}
	if m.left > 0 || m.err != nil {
		return
	}
	if m.state != fieldTag || m.shift > 0 {
		m.err = errNoMessage
	}
	m.First = true // even if the message had no name
}

// nameSmallInput calls Input for a tensor that has been kept whole for Field.
func (m *Messages) nameSmallInput(tensor []byte) error {
	for len(tensor) > 0 {
		number, wire, tagSize := protowire.ConsumeTag(tensor)
		_, _, size := protowire.ConsumeField(tensor)
		if size < 0 {
			return errNoMessage
		}
		if number == 1 && wire == protowire.BytesType {
			name, _ := protowire.ConsumeBytes(tensor[tagSize:])
			if err := m.Input(name); err != nil {
				return err
			}
		}
		tensor = tensor[size:]
	}
	return nil
}

// check compares a message's model name with that of the first message.
func (m *Messages) check(name string) error {
	if !m.First {
		m.Model, m.First = name, true
		return nil
	}
	if name != m.Model {
		return errOther
	}
	return nil
}

// varint consumes one byte of a varint and processes the value once it is complete.
func (m *Messages) varint(c byte) error {
	if m.shift == 63 && c > 1 {
		return errNoMessage
	}
	m.number |= uint64(c&0x7f) << m.shift
	if c >= 0x80 {
		m.shift += 7
		return nil
	}
	n, state := m.number, m.state
	m.number, m.shift = 0, 0
	switch state {
	case fieldTag:
		return m.tag(n)
	case fieldVarint:
		m.state = fieldTag
	case fieldLength:
		m.beginContent(n)
	case fieldName:
		if n > maxName {
			return errNameLong
		}
		m.state, m.want = fieldText, n
	}
	return nil
}

// beginContent decides what to do with a length-delimited field of n bytes.
func (m *Messages) beginContent(n uint64) {
	m.state, m.skip = fieldSkip, n
	m.HasID = m.HasID || m.field == IDField && !m.inInput && n > 0
	switch {
	case m.inInput && m.field == 1:
		m.state, m.want, m.skip = fieldText, min(n, maxField), n-min(n, maxField)
	case m.inInput:
	case m.Field != nil && n <= maxField:
		m.state, m.want, m.skip = fieldText, n, 0
	case m.field == InputsField && m.Input != nil:
		m.state = fieldInput
	case m.field == ParametersField:
		m.HasLargeParameter = true
	}
}

// tag processes a field's number and wire type.
func (m *Messages) tag(n uint64) error {
	field := n >> 3
	if field == 0 || field >= 1<<29 {
		return errNoMessage
	}
	m.field = int(field)
	wire := protowire.Type(n & 7)
	m.isLate = m.isLate || !IsLeading(protowire.Number(field), wire)
	switch {
	case m.inInput:
	case m.isLate && (field == ParametersField && m.NeedsOrder || field == IDField && m.NeedsIDFirst):
		return errLate
	case field == 1 && wire != protowire.BytesType:
		return errNoMessage
	case field == 1 && m.named:
		return errNameTwice
	case field == 1:
		m.state = fieldName
		return nil
	}
	switch wire {
	case protowire.VarintType:
		m.state = fieldVarint
	case protowire.Fixed64Type:
		m.state, m.skip = fieldSkip, 8
	case protowire.BytesType:
		m.state = fieldLength
	case protowire.Fixed32Type:
		m.state, m.skip = fieldSkip, 4
	default:
		return errNoMessage // groups, which proto3 does not have
	}
	return nil
}

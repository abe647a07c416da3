package wire

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"
)

// unlimited is the size limit of a message that is bounded by its fields or by the message around it.
const unlimited = math.MaxInt

// deterministic encodes equal messages to equal bytes, with fields in numeric order. Golden files
// check this.
var deterministic = proto.MarshalOptions{Deterministic: true}

// encode checks a message and encodes it in at most limit bytes. what names it in errors.
func encode[M proto.Message](what string, m M, limit int, checks ...func(M) error) ([]byte, error) {
	for _, check := range checks {
		if err := check(m); err != nil {
			return nil, fmt.Errorf("encode %s: %w", what, err)
		}
	}
	b, err := deterministic.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", what, err)
	}
	if len(b) > limit {
		return nil, fmt.Errorf("encode %s: %d bytes, at most %d allowed", what, len(b), limit)
	}
	return b, nil
}

// decode reads at most limit bytes into an empty message, and returns it if it passes the checks.
func decode[M proto.Message](what string, b []byte, m M, limit int, checks ...func(M) error) (M, error) {
	var none M
	if len(b) > limit {
		return none, fmt.Errorf("decode %s: %d bytes, at most %d allowed", what, len(b), limit)
	}
	if err := proto.Unmarshal(b, m); err != nil {
		return none, fmt.Errorf("decode %s: %w", what, err)
	}
	for _, check := range checks {
		if err := check(m); err != nil {
			return none, fmt.Errorf("decode %s: %w", what, err)
		}
	}
	return m, nil
}

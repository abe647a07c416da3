package usage

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strings"
)

// IDHeader is the header that carries a request's ID, in both the request and the response.
const IDHeader = "X-Request-Id"

// maxID is the length of the longest request ID that is accepted from a client.
const maxID = 128

// RequestID returns the ID of a request, given the values of its [IDHeader]. It keeps a single value
// of up to 128 letters, digits and the punctuation of common ID formats. Otherwise it generates 32
// hexadecimal digits.
func RequestID(sent []string) string {
	if len(sent) == 1 && sent[0] != "" && len(sent[0]) <= maxID && !strings.ContainsFunc(sent[0], notInID) {
		return sent[0]
	}
	var random [16]byte
	binary.LittleEndian.PutUint64(random[:], rand.Uint64())
	binary.LittleEndian.PutUint64(random[8:], rand.Uint64())
	var text [32]byte
	hex.Encode(text[:], random[:])
	return string(text[:])
}

func notInID(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("-_.:/+=|@", r)
}

package usage

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Names that [UserName] never returns.
const (
	// OtherUsers stands for a key's users beyond those that are counted apart.
	OtherUsers = "_other"
	// UnnamedUser stands, in limits, for the requests that name no user.
	UnnamedUser = "_unnamed"
)

const (
	maxName = 128 // bytes
	// Any other name is replaced by up to keptBytes of its start, and hashBytes of its hash.
	keptBytes, hashBytes = 96, 8
)

// UserName returns a short, printable name for what a client has sent. Different users keep different names.
func UserName(sent string) string {
	sent = strings.TrimSpace(sent)
	isReserved := sent == OtherUsers || sent == UnnamedUser
	if len(sent) <= maxName && !isReserved && !strings.ContainsFunc(sent, isUnprintable) {
		return strings.Clone(sent) // it may be part of a request's head
	}
	start := sent[:min(len(sent), keptBytes)]
	if at := strings.IndexFunc(start, isUnprintable); at >= 0 {
		start = start[:at]
	}
	sum := sha256.Sum256([]byte(sent))
	return fmt.Sprintf("%s~%x", start, sum[:hashBytes])
}

func isUnprintable(r rune) bool { return r == utf8.RuneError || !unicode.IsGraphic(r) }

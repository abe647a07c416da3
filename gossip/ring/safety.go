package ring

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Holding is what a member that is alive says of its keys.
type Holding struct {
	Member string
	// Held are the keys that it decrypts with; the first encrypts. Empty: it has not
	// said so yet.
	Held []ID
	// Kept are those that it would have after a restart.
	Kept []ID
}

// ErrRefused is wrapped by the error of a step that would cut members off.
var ErrRefused = errors.New("refused")

// shown is how many members an error names.
const shown = 5

// names are those of the members of which something is true.
func names(members []Holding, is func(Holding) bool) string {
	var out []string
	for _, m := range members {
		if is(m) {
			out = append(out, m.Member)
		}
	}
	slices.Sort(out)
	if more := len(out) - shown; more > 0 {
		out = append(out[:shown], fmt.Sprintf("%d more", more))
	}
	return strings.Join(out, ", ")
}

// MayUse is nil if every member that is alive holds the key, so that nobody is cut off
// when others send with it. Else it wraps ErrRefused and names who does not.
func MayUse(id ID, members []Holding) error {
	if who := names(members, func(m Holding) bool { return !slices.Contains(m.Held, id) }); who != "" {
		return fmt.Errorf("%w: key %s is not installed on %s, which would be disconnected; retry in a few seconds", ErrRefused, id, who)
	}
	return nil
}

// MayRemove is nil if no member that is alive sends with the key, and none would have only
// it after a restart. Else it wraps ErrRefused and names who does.
func MayRemove(id ID, members []Holding) error {
	if who := names(members, func(m Holding) bool { return len(m.Held) == 0 || m.Held[0] == id }); who != "" {
		return fmt.Errorf("%w: %s may still encrypt with key %s; use another key first and wait a few seconds", ErrRefused, who, id)
	}
	if who := names(members, func(m Holding) bool { return !slices.ContainsFunc(m.Kept, m.kept(id)) }); who != "" {
		return fmt.Errorf("%w: after a restart %s would have only key %s because the key file could not be written; add the new key to gossip.key_file there", ErrRefused, who, id)
	}
	return nil
}

// kept reports of a key whether it would serve after a restart without another.
func (m Holding) kept(without ID) func(ID) bool {
	return func(id ID) bool { return id != without && slices.Contains(m.Held, id) }
}

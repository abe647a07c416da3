package ring

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Holding is the keyring status reported by a live member.
type Holding struct {
	Member string
	// Held lists the installed keys, primary first. It is empty until the member reports.
	Held []ID
	// Kept lists the keys persisted in the member's key file.
	Kept []ID
}

// ErrRefused is wrapped by errors for changes that would disconnect members.
var ErrRefused = errors.New("refused")

// maxNames is the maximum number of members named in an error.
const maxNames = 5

// names formats the names of the matching members for an error message.
func names(members []Holding, is func(Holding) bool) string {
	var out []string
	for _, m := range members {
		if is(m) {
			out = append(out, m.Member)
		}
	}
	slices.Sort(out)
	if more := len(out) - maxNames; more > 0 {
		out = append(out[:maxNames], fmt.Sprintf("%d more", more))
	}
	return strings.Join(out, ", ")
}

// MayUse checks that every member has the key, so that it can safely become primary. The error
// wraps ErrRefused and names the members that lack it.
func MayUse(id ID, members []Holding) error {
	if who := names(members, func(m Holding) bool { return !slices.Contains(m.Held, id) }); who != "" {
		return fmt.Errorf("%w: key %s is not installed on %s, which would be disconnected; retry in a few seconds", ErrRefused, id, who)
	}
	return nil
}

// MayRemove checks that no member encrypts with the key or would have only that key after a
// restart. The error wraps ErrRefused and names those members.
func MayRemove(id ID, members []Holding) error {
	if who := names(members, func(m Holding) bool { return len(m.Held) == 0 || m.Held[0] == id }); who != "" {
		return fmt.Errorf("%w: %s may still encrypt with key %s; use another key first and wait a few seconds", ErrRefused, who, id)
	}
	if who := names(members, func(m Holding) bool { return !slices.ContainsFunc(m.Kept, m.installedExcept(id)) }); who != "" {
		return fmt.Errorf("%w: after a restart %s would have only key %s because the key file could not be written; add the new key to gossip.key_file there", ErrRefused, who, id)
	}
	return nil
}

// installedExcept returns a predicate that matches every installed key except the given one.
func (m Holding) installedExcept(without ID) func(ID) bool {
	return func(id ID) bool { return id != without && slices.Contains(m.Held, id) }
}

package fields

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
)

// This file replaces the values by which a request names state in an engine with its tenant's own.

const (
	// maxName is the size in bytes of the longest such value. Engines allow 128 characters in a salt.
	maxName = 4 << 10
	// maxMedia bounds the names in a request's content parts, since each is an edit.
	maxMedia = 8192
)

// Salt returns the salt of the tenant's cache, which the client's own salts divide further.
func (r *Request) Salt() string { return r.Caches.Salt(r.salts[0] + r.salts[1]) }

// isSalt reports whether a member is the cache salt of a tenant's request.
func (in *object) isSalt(m peek.Member) bool { return in.depth == 0 && in.isAnySalt(m) }

// isAnySalt is like isSalt, but includes Dynamo's, which is nested.
func (in *object) isAnySalt(m peek.Member) bool {
	return m.Name == engine.SaltField && !in.Triton && !in.Caches.IsShared()
}

// makeOwn edits a member that the engine gets. parts are the edits of the content parts in it.
func (in *object) makeOwn(m peek.Member, kind Kind, at span, parts []edit) error {
	switch {
	case in.isAnySalt(m):
		return in.makeSaltOwn(m, at)
	case m.Name == tenant.SequenceParameter && in.Triton && !in.Sequences.IsShared() && !in.IsReplaced:
		value, err := in.readName(m.Name, at)
		if own := in.Sequences.SequenceJSON(value); own != value {
			in.edits = append(in.edits, edit{at, own})
		}
		return err
	case m.Name == "id" && m.First == '"' && in.depth == 0 && !in.RequestIDs.IsShared():
		value, err := in.readName(m.Name, at)
		if err == nil && value != `""` { // unlike other names, it always gets the prefix, which its response then loses
			in.edits = append(in.edits, edit{at, `"` + in.RequestIDs.Prefix() + value[1:]})
			in.HasOwnID = true
		}
		return err
	case kind == Session && !in.Labels.IsShared() && !in.allows(m.Name, Control):
		value, err := in.readName(m.Name, at)
		if own := in.withPrefix(value); own != value && value != `""` { // an empty name is none
			in.edits = append(in.edits, edit{at, own})
		}
		return err
	case m.First == '{' && (kind == Nested || kind == Options): // the object is scanned again
	default:
		in.edits = append(in.edits, parts...)
	}
	return nil
}

func (in *object) makeSaltOwn(m peek.Member, at span) error {
	value, err := in.readName(m.Name, at)
	if !in.isSalt(m) { // the header that carries Salt takes precedence over this one
		in.salts[1] = value
		return err
	}
	if !in.IsReplaced {
		value = `"` + in.Caches.Salt(value) + `"`
		in.edits = append(in.edits, edit{at, value})
	}
	in.HasSalt = true
	in.salts[0] = value
	return err
}

// makeMediaOwn edits a member that names the media of a content part.
func (in *object) makeMediaOwn(m peek.Member) error {
	at := span{in.start + m.Value, in.start + m.End}
	value, err := in.readName(m.Name, at)
	own := "null" // a hash cannot take a prefix, and the engine computes a missing one
	if m.Name == peek.MediaID {
		own = in.withPrefix(value)
	}
	if own != value {
		in.parts = append(in.parts, edit{at, own})
	}
	if in.media++; in.media > maxMedia {
		return peek.BodyError(fmt.Sprintf("more than %d content parts have a %q", maxMedia, m.Name))
	}
	return err
}

// readName returns the JSON text of a value that names state.
func (in *object) readName(member string, at span) (string, error) {
	value, err := in.read(member, at, maxName)
	return strings.TrimSpace(value), err
}

// withPrefix returns the JSON text of a name as a string that begins with the tenant's prefix. A name that has the prefix stays as
// it is, so each region that a request passes can apply this.
func (in *object) withPrefix(value string) string {
	opening := `"` + in.Labels.Prefix()
	if value == "null" || strings.HasPrefix(value, opening) {
		return value
	}
	if !strings.HasPrefix(value, `"`) { // vLLM converts any value to a string
		quoted, _ := json.Marshal(value) // a string always marshals
		value = string(quoted)
	}
	return opening + value[1:]
}

package fields

import (
	"strings"

	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
)

// maxName is the size in bytes of the longest salt or sequence ID. Engines allow 128 characters.
const maxName = 4 << 10

// isSalt reports whether a member is the cache salt of a tenant's request.
func (in *object) isSalt(m peek.Member) bool {
	return m.Name == engine.SaltField && in.depth == 0 && !in.Triton && !in.Caches.IsShared()
}

// makeOwn replaces the value of a member that names a cache or a sequence with the tenant's own.
func (in *object) makeOwn(m peek.Member, at span) error {
	isSalt := in.isSalt(m)
	in.HasSalt = in.HasSalt || isSalt
	isSequence := m.Name == tenant.SequenceParameter && in.Triton && !in.Sequences.IsShared()
	if !isSalt && !isSequence || in.IsReplaced {
		return nil
	}
	value, err := in.read(m.Name, at, maxName)
	if err != nil {
		return err
	}
	if value = strings.TrimSpace(value); isSalt {
		in.edits = append(in.edits, edit{at, `"` + in.Caches.Salt(value) + `"`})
	} else if own := in.Sequences.SequenceJSON(value); own != value {
		in.edits = append(in.edits, edit{at, own})
	}
	return nil
}

package prefix

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// One sender of many new prompts could overwrite the whole index within a pause of other senders' conversations.
// Entries therefore record who wrote them, and a sender that has much of the index spares the others' recent ones.

// owner is a short hash of the sender of a prompt.
type owner uint8

const (
	noOwner owner = iota // the entry is unused
	peers                // the entry came from another agent
	firstSender
)

const (
	// dominant is the number of entries above which an owner spares the entries of others.
	dominant = indexSize / (2 * sender.Few)

	// sparedFor is how long it spares them, which covers the usual pause between a conversation's turns.
	sparedFor = 2 * time.Minute
)

func ownerOf(req *core.Request) owner {
	return firstSender + owner(sender.Of(req)>>1%(256-sender.ID(firstSender)))
}

// sparesLocked reports whether a write must leave an entry as it is.
func (x *Index) sparesLocked(w write, e entry) bool {
	left := e.left(w.now)
	return x.owned[w.by] > dominant && e.owner() != w.by && e.owner() != noOwner && left <= lifetime && left > lifetime-sparedFor
}

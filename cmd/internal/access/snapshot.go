package access

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// Ref names a record.
type Ref = changeset.Ref

// KeyRef returns the name of a key's record.
func KeyRef(id string) Ref { return Ref{Kind: changeset.Key, Name: id} }

// State holds records. By its kind, each is a [keyring.Key], [budget.Team], [budget.Price], [names.Route], [Offer] or
// [zonerules.Rule].
type State map[Ref]any

// Offer is the record of a model in the list of offered models.
type Offer struct{}

// Edit replaces a record of a [State], or removes it if Record is nil.
type Edit struct {
	Ref
	Record any
	// Held is that of a [changeset.Change].
	Held []string
}

// Change returns the edit without an author and version.
func (e Edit) Change() (changeset.Change, error) {
	c := changeset.Change{Kind: e.Kind, Name: e.Name, Remove: e.Record == nil, Held: e.Held}
	if c.Remove {
		return c, nil
	}
	err := c.SetRecord(e.Record)
	return c, Invalid(err)
}

// Snapshot is all that a store held at one time.
type Snapshot struct {
	Time time.Time
	// State has no hash for a key that is only in the agents' keys file.
	State State
	// Held has the settings that commands have tightened.
	Held map[Ref][]string
	// InFiles has the rules that a director takes from its own files, and that State therefore lacks.
	InFiles []Ref
	// Unreadable has the reason for each record that exists, but is not in State.
	Unreadable map[Ref]error
	// Partial is set if gateways may have keys that are in neither map.
	Partial error
	// Used marks the IDs of revoked keys, and the tokens that have ever been imported.
	Used     keysfile.Marks
	Warnings []string
	// Prepare checks that the store can take all edits, and changes nothing.
	Prepare func([]Edit) (Commit, error)
}

// Commit saves edits in order, each wholly or not at all. It fails rather than undo a revocation or rotation that was
// made after the snapshot.
type Commit func(context.Context) (Receipt, error)

// NewSnapshot returns a snapshot of a keys file.
func NewSnapshot(file *keysfile.Version) *Snapshot {
	s := &Snapshot{Time: time.Now(), State: State{}, Held: map[Ref][]string{}, Unreadable: map[Ref]error{}, Used: file.Used()}
	for _, k := range file.Keys {
		s.State[KeyRef(k.ID)] = k
	}
	return s
}

// Add puts a record's prevailing change into the snapshot. It ignores the kinds that a [State] lacks.
func (s *Snapshot) Add(c *changeset.Change) {
	ref := c.Ref()
	delete(s.State, ref)
	if c.Remove {
		if c.Kind == changeset.Key {
			s.Used[keysfile.MarkOfID(c.Name)] = true
		}
		return
	}
	if record, err := readRecord(c); err != nil {
		s.Unreadable[ref] = err
	} else if record != nil {
		s.State[ref] = record
	}
	if len(c.Held) > 0 {
		s.Held[ref] = c.Held
	}
}

// readRecord decodes a change. As in agents, its name counts, whatever the record says.
func readRecord(c *changeset.Change) (record any, err error) {
	switch c.Kind {
	case changeset.Key:
		k, err := readAs[keyring.Key](c)
		k.ID = c.Name
		return k, err
	case changeset.Route:
		r, err := readAs[names.Route](c)
		r.Name = core.ModelName(c.Name)
		return r, err
	case budget.TeamKind:
		record, err = readAs[budget.Team](c)
	case budget.PriceKind:
		record, err = readAs[budget.Price](c)
	case changeset.Model:
		record, err = readAs[Offer](c)
	case changeset.ZoneName, changeset.RoutingPolicy, changeset.Network:
		record, err = zonerules.Read(c)
	}
	return record, err
}

func readAs[Record any](c *changeset.Change) (record Record, err error) {
	err = c.ReadRecord(&record)
	return record, err
}

package accessfile

import (
	"maps"
	"reflect"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// Overtaken returns the records in which a store does not match the file after a plan was applied to it, because someone else
// has changed them meanwhile. before is the state from which the plan was made.
func (f *File) Overtaken(plan *Plan, before, after access.State, prune bool) (refs []access.Ref) {
	wanted := maps.Clone(before)
	for _, e := range plan.Edits {
		wanted[e.Ref] = e.Record
	}
	for ref := range after {
		if _, isKnown := wanted[ref]; !isKnown {
			wanted[ref] = nil
		}
	}
	differing := map[access.Ref]bool{}
	for ref, record := range wanted {
		isManaged := f.state[ref] != nil || prune && f.manages(ref.Kind)
		if isManaged && !matches(ref, record, after[ref], before[ref] == nil) {
			differing[ref] = true
		}
	}
	return changeset.SortedRefs(differing)
}

// matches compares two records as a file describes them. A new key must also have kept its token, which the run may have printed.
func matches(ref access.Ref, wanted, found any, isNew bool) bool {
	if reflect.DeepEqual(wanted, found) {
		return true
	}
	wantedKey, _ := wanted.(keyring.Key)
	foundKey, _ := found.(keyring.Key)
	return formatItem(ref, wanted) == formatItem(ref, found) && (!isNew || wantedKey.Hash == foundKey.Hash)
}

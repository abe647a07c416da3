package peaks

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// SetFleet says which pods and names each region has now. Unlike [Book.Sample], it may be called at any interval.
func (b *Book) SetFleet(s core.Snapshot, table *names.Table) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.snapshot = s
	b.names = table
}

func (b *Book) fleetLocked() requirements.Fleet {
	return requirements.Fleet{Names: b.names, Snapshot: b.snapshot}
}

// UsesDue returns the period for which [Book.LearnUses] should now be given the agents' lists, or 0. An hour's list makes up for
// an agent that did not respond. isChanging says whether [Book.Sample] has just returned a model.
func (b *Book) UsesDue(now time.Time, isChanging bool) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	read := b.kept.Uses.Read
	hasUnread := false
	for _, m := range b.kept.Models {
		hasUnread = hasUnread || m.Used.After(read)
	}
	switch age := now.Sub(read).Abs() + Step/2; {
	case !now.Truncate(readLate).Equal(read.Truncate(readLate)):
		return time.Hour
	case isChanging && age > readSoon, hasUnread && age > window:
		return 2 * window
	default:
		return 0
	}
}

// LearnUses takes the rows of all agents.
func (b *Book) LearnUses(now time.Time, latest requirements.List) {
	b.mu.Lock()
	defer b.mu.Unlock()
	history := &b.kept.Uses
	if history.Read.IsZero() { // release 0.6.0 recorded peaks without their uses
		for _, m := range b.kept.Models {
			latest.Incomplete = latest.Incomplete || len(m.Minutes) > 0
		}
	}
	history.Merge(now, now.Add(-keptFor), latest)
	rows := history.ByModel(now.Add(-readLate))
	for name, m := range b.kept.Models {
		m.mix = requirements.MixOf(rows[name])
	}
}

// addUsesLocked adds what clients have used since the start of a day. minutes holds the load of the models that have a peak.
func (b *Book) addUsesLocked(to *Report, since time.Time, minutes map[core.ModelName][]requirements.Minute) {
	history := &b.kept.Uses
	fleet := b.fleetLocked()
	to.RecordsUses = !history.Read.IsZero()
	rows := history.ByModel(since.Truncate(day))
	isSingleCopy := map[core.ModelName]bool{}
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		mixes := minutes[name]
		if mixes == nil {
			mixes = []requirements.Minute{{Size: 1, Mix: requirements.MixOf(rows[name])}}
		}
		for _, u := range fleet.Of(name, rows[name], mixes) {
			to.Uses = append(to.Uses, u)
			isSingleCopy[core.ModelName(u.Name)] = len(u.Regions) == 1
		}
	}
	var uneven []core.ModelName
	for _, u := range b.unrecordedLocked(since) {
		if name := core.ModelName(u.Name); !isSingleCopy[name] {
			uneven = append(uneven, name)
		}
	}
	if len(uneven) > 0 {
		to.LeftOut = append(to.LeftOut, fmt.Sprintf("the regions differ for %s, and what clients needed until %s is not fully recorded; "+
			"upgrade all agents, and export with a later --since", roster.Summary(slices.Compact(uneven)), history.Gap.UTC().Format(time.RFC3339)))
	}
}

// unrecordedLocked returns the single copies that clients may have used since a time without leaving a record.
func (b *Book) unrecordedLocked(since time.Time) []requirements.Use {
	if !b.kept.Uses.Gap.After(since) {
		return nil
	}
	return b.fleetLocked().Uneven()
}

package totals

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

const (
	keptDays   = 62 // by day
	keptMonths = 13 // by month, besides the current one
)

// retention returns the latest month whose days may be folded into one sheet, and the latest that may be deleted. months
// lists those with usage, in ascending order. Later usage must confirm a month's age, so that a clock that jumps ahead
// destroys nothing.
func retention(now time.Time, months []period) (fold, expire period) {
	const confirmations = 2
	firstDay := dayOf(now.AddDate(0, 0, 1-keptDays))
	firstMonth := period(dayOf(now.AddDate(0, -keptMonths, 1-now.Day()))).month()
	for i, month := range months {
		newer := len(months) - 1 - i
		if month.lastDay() < firstDay && newer >= confirmations {
			fold = month
		}
		if month < firstMonth && newer > keptMonths {
			expire = month
		}
	}
	return fold, expire
}

// Maintain folds old days into months, deletes old months, and saves the store. Call it regularly.
func (s *Store) Maintain() error {
	if err := s.settle(); err != nil {
		return err
	}
	return errors.Join(s.fold(s.expire()), s.Save())
}

// expire deletes what is too old, and returns the latest month to fold.
func (s *Store) expire() (fold period) {
	s.mu.Lock()
	defer s.mu.Unlock()
	months := map[period]bool{}
	for _, r := range s.runs {
		for p := range r.Weights {
			months[p.month()] = true
		}
	}
	fold, expired := retention(s.now(), sortedKeys(months))
	s.Expired = max(s.Expired, expired)
	isExpired := func(p period) bool { return p.month() <= s.Expired }
	for id, r := range s.runs {
		s.dropLocked(r, isExpired)
		if len(r.Weights) == 0 && r.Ending != Running && id != s.own && isExpired(period(dayOf(later(r.Seen, r.Gone)))) {
			delete(s.runs, id)
		}
	}
	s.sightings = s.unexplainedLocked()
	maps.DeleteFunc(s.sightings, func(_ string, seen span) bool { return isExpired(period(dayOf(seen.To))) })
	return fold
}

// fold replaces the days up to the end of a month by one sheet for each run and month.
func (s *Store) fold(through period) error {
	days := map[sheetID][]*sheet{}
	for _, sh := range s.selectSheets(func(sh *sheet) bool { return !sh.Period.isMonth() && sh.Period.month() <= through }) {
		id := sheetID{sh.Run, sh.Period.month()}
		days[id] = append(days[id], sh)
	}
	for id, sheets := range days {
		t, err := s.sumDays(sheets)
		if err != nil {
			return err
		}
		month := t.encode(id.run, id.period)
		s.update(func() { s.putLocked(month) })
	}
	return nil
}

// sumDays returns the sum of the sheets of days. It keeps the days apart that a correction treats differently.
func (s *Store) sumDays(sheets []*sheet) (*table, error) {
	slices.SortFunc(sheets, func(a, b *sheet) int { return cmp.Compare(a.Period, b.Period) })
	corrections := s.Terms().Corrections
	eras := map[int][]*sheet{}
	for _, sh := range sheets {
		era := corrections.Era(string(sh.Period))
		eras[era] = append(eras[era], sh)
	}
	sum := new(table)
	for _, days := range eras {
		t, err := s.tableOf(days...)
		if err != nil {
			return nil, err
		}
		t.each(func(row usage.Row, lot *usage.Lot) {
			folded := *lot
			folded.First = string(days[0].Period)
			folded.Last = string(days[len(days)-1].Period)
			sum.add(row, &folded)
		})
		sum.through = max(sum.through, t.through)
	}
	return sum, nil
}

package totals

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Report sums the sheets as q asks, at the corrected prices, and warns of each gap in q's days. It fails if the totals of
// those days are no longer kept in the detail that q needs. The caller answers for the latest usage of the agents that it
// names as members.
func (s *Store) Report(q usage.Query, members ...string) (usage.Report, error) {
	var gaps []string
	bill := budget.NewBill(s.Terms())
	report := q.Sum(func(yield func(usage.Row) bool) {
		gaps = s.Scan(q, members, func(row *usage.Row, lot *usage.Lot) {
			row.Cost = bill.Add(row, lot).Cost
			yield(*row) // Sum never stops early
		})
	})
	if err := s.CheckWindow(q); err != nil { // afterwards, since a month may be folded meanwhile
		return usage.Report{}, err
	}
	report.Warnings = gaps
	bill.Annotate(&report)
	return report, nil
}

// Scan calls found for the rows with q's key and model in each sheet that has one of q's days. They have their recorded
// costs, and are valid only during the call. It returns the gaps as [Store.Report] does.
func (s *Store) Scan(q usage.Query, members []string, found func(*usage.Row, *usage.Lot)) (gaps []string) {
	if err := s.settle(); err != nil {
		gaps = append(gaps, "the latest usage is missing: "+err.Error())
	}
	regionOf := map[string]string{}
	s.mu.Lock()
	sheets := s.selectLocked(func(sh *sheet) bool { return sh.Period.overlaps(q.Since, q.Until) })
	for _, sh := range sheets {
		regionOf[sh.Run] = s.runs[sh.Run].Region
	}
	gaps = append(gaps, s.gapsLocked(q, members)...)
	s.mu.Unlock()
	needsUsers := q.User != "" || slices.Contains(q.By, "user")
	anyUser := q
	anyUser.User = ""
	needsKeys := needsUsers || q.Key != "" || slices.Contains(q.By, "key")
	var row usage.Row
	var lot usage.Lot
	for _, sh := range sheets {
		first, last := sh.Period.firstDay(), sh.Period.lastDay()
		region, overflowed := regionOf[sh.Run], false
		_, _, err := s.read(sh, func(stored usage.Row, storedLot *usage.Lot) {
			row = stored
			row.Day = first
			row.Region = cmp.Or(region, row.Region)
			lot = *storedLot
			lot.First = cmp.Or(lot.First, first)
			lot.Last = cmp.Or(lot.Last, last)
			if lot.CachedEstimated {
				row.EstimatedCached = row.Cached
			}
			overflowed = overflowed || row.Key == otherKey
			if needsUsers && row.User == usage.OtherUsers && anyUser.Selects(&row) {
				gaps = append(gaps, fmt.Sprintf("%s had too many users, so some of the key %s are counted under %s; the usage files name them", sh.Period, row.Key, usage.OtherUsers))
			}
			if q.Selects(&row) {
				found(&row, &lot)
			}
		})
		if err != nil {
			gaps = append(gaps, fmt.Sprintf("usage of %s is missing: %v", sh.Period, err))
		}
		if overflowed && needsKeys {
			gaps = append(gaps, fmt.Sprintf("%s had too many keys, so some are counted under %s", sh.Period, otherKey))
		}
	}
	return Abridge(gaps)
}

// Abridge sorts warnings and removes repetitions. If many remain, it replaces the last ones by their number.
func Abridge(warnings []string) []string {
	const most = 50
	slices.Sort(warnings)
	warnings = slices.Compact(warnings)
	if len(warnings) <= most {
		return warnings
	}
	return append(warnings[:most], fmt.Sprintf("there are %d more gaps; ask for fewer days to see them", len(warnings)-most))
}

// CheckWindow returns an error unless the totals are kept in the detail that q needs.
func (s *Store) CheckWindow(q usage.Query) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q.Until <= s.Expired.lastDay() {
		return fmt.Errorf("the totals up to %s are no longer kept; sum archived usage files, or the totals in a backup", s.Expired)
	}
	for _, sh := range s.selectLocked(func(sh *sheet) bool { return sh.Period.overlaps(q.Since, q.Until) }) {
		needsDays := slices.Contains(q.By, "day") || q.Since > sh.Period.firstDay() || q.Until < sh.Period.lastDay()
		if sh.Period.isMonth() && needsDays {
			return fmt.Errorf("%s is more than %d days ago, and is kept only as a whole; ask for whole months, and group by month instead of day", sh.Period, keptDays)
		}
	}
	return nil
}

// gapsLocked describes what the sheets may lack in q's days.
func (s *Store) gapsLocked(q usage.Query, members []string) (gaps []string) {
	if !s.loaded {
		gaps = append(gaps, fmt.Sprintf("earlier usage may be missing: %s has not been read; the log gives the reason", s.dir))
	}
	if q.Since <= s.Expired.lastDay() {
		gaps = append(gaps, fmt.Sprintf("the totals up to %s are no longer kept", s.Expired))
	}
	if s.History.Partial && q.Since <= dayOf(s.History.Since) {
		gaps = append(gaps, fmt.Sprintf("usage before %s may be missing: the totals from before then were not saved, or are lost", stamp(s.History.Since)))
	}
	for _, gap := range s.Restored {
		if gap.overlaps(q.Since, q.Until) {
			gaps = append(gaps, fmt.Sprintf("usage %s may be missing: the totals were restored from a backup", gap))
		}
	}
	for id, r := range s.runs {
		isWatched := id == s.own || slices.Contains(members, r.Agent)
		gaps = append(gaps, r.gaps(q, isWatched)...)
	}
	if s.Ledger != "" { // an agent reports only its own usage
		return gaps
	}
	for agent, seen := range s.unexplainedLocked() {
		if seen.overlaps(q.Since, q.Until) && !slices.Contains(members, agent) {
			gaps = append(gaps, fmt.Sprintf("the usage of agent %s %s is missing: no director has read it", agent, seen))
		}
	}
	return gaps
}

func (r *storedRun) gaps(q usage.Query, isWatched bool) (gaps []string) {
	subject := "usage"
	if r.Agent != "" {
		subject = "the usage of agent " + r.Agent
	}
	switch tail := (span{r.Seen, r.Gone}); {
	case r.Ending == Running && !isWatched && dayOf(r.Seen) <= q.Until:
		gaps = append(gaps, fmt.Sprintf("%s after %s may be missing: nothing later has been read", subject, stamp(r.Seen)))
	case r.Ending == Vanished && tail.overlaps(q.Since, q.Until):
		gaps = append(gaps, fmt.Sprintf("%s %s may be missing: there is no final count, as after a crash, a restore or the stop of an older release", subject, tail))
	}
	if r.Uncounted.overlaps(q.Since, q.Until) {
		gaps = append(gaps, fmt.Sprintf("%s %s may be incomplete: not all of it was kept", subject, r.Uncounted))
	}
	for p, weight := range r.Weights {
		if p.overlaps(q.Since, q.Until) && r.held(p) < weight {
			gaps = append(gaps, fmt.Sprintf("%s in %s is incomplete: some totals are lost, or have not been copied yet", subject, p))
		}
	}
	return gaps
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func (s span) String() string {
	if s.From.IsZero() {
		return "up to " + stamp(s.To)
	}
	return "from " + stamp(s.From) + " to " + stamp(s.To)
}

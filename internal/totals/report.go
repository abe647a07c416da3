package totals

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/usage"
)

// Report sums the sheets as q asks, and warns of each gap in q's days. It fails if the totals of those days are no longer
// kept in the detail that q needs. The caller answers for the latest usage of the agents that it names as members.
func (s *Store) Report(q usage.Query, members ...string) (usage.Report, error) {
	var warnings []string
	if err := s.settle(); err != nil {
		warnings = append(warnings, "the latest usage is missing: "+err.Error())
	}
	regionOf := map[string]string{}
	s.mu.Lock()
	sheets := s.selectLocked(func(sh *sheet) bool { return sh.Period.overlaps(q.Since, q.Until) })
	for _, sh := range sheets {
		regionOf[sh.Run] = s.runs[sh.Run].Region
	}
	warnings = append(warnings, s.gapsLocked(q, members)...)
	expired := s.Expired
	s.mu.Unlock()
	if err := checkWindow(q, sheets, expired); err != nil {
		return usage.Report{}, err
	}
	needsKeys := q.Key != "" || slices.Contains(q.By, "key")
	report := q.Sum(func(yield func(usage.Row) bool) {
		for _, sh := range sheets {
			day, region, overflowed := sh.Period.firstDay(), regionOf[sh.Run], false
			_, _, err := s.read(sh, func(row usage.Row) {
				row.Day = day
				if region != "" {
					row.Region = region
				}
				overflowed = overflowed || row.Key == otherKey
				yield(row) // Sum never stops early
			})
			if err != nil {
				warnings = append(warnings, fmt.Sprintf("usage of %s is missing: %v", sh.Period, err))
			}
			if overflowed && needsKeys {
				warnings = append(warnings, fmt.Sprintf("%s had too many keys, so some are counted under %s", sh.Period, otherKey))
			}
		}
	})
	report.Warnings = Abridge(warnings)
	return report, nil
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

func checkWindow(q usage.Query, sheets []*sheet, expired period) error {
	if q.Until <= expired.lastDay() {
		return fmt.Errorf("the totals up to %s are no longer kept; sum archived usage files, or the totals in a backup", expired)
	}
	for _, sh := range sheets {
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

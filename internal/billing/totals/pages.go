package totals

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Release 0.4.0 and earlier keep one ledger for all runs of an agent, and exchange it in pages.

const (
	pageRows = 20_000 // a page ends with the day that reaches this number
	maxPages = 20     // read at a time; a full ledger has 10
)

// encodePage returns the days that changed after a version, summed over all runs, teams and users.
func (s *Store) encodePage(run string, after uint64) ([]byte, error) {
	if run != s.own {
		after = 0
	}
	first := period(dayOf(s.now().AddDate(0, 0, 1-keptDays)))
	sheets, changed := map[period][]*sheet{}, map[period]uint64{}
	for _, sh := range s.selectSheets(func(sh *sheet) bool { return !sh.Period.isMonth() && sh.Period >= first }) {
		sheets[sh.Period] = append(sheets[sh.Period], sh)
		changed[sh.Period] = max(changed[sh.Period], sh.version)
	}
	days := slices.DeleteFunc(sortedKeys(changed), func(day period) bool { return changed[day] <= after })
	slices.SortFunc(days, func(a, b period) int { return cmp.Compare(changed[a], changed[b]) })
	page := usage.Page{Ledger: s.Ledger, Run: s.own, Version: after}
	for _, day := range days {
		if len(page.Rows) >= pageRows {
			page.More = true
			break
		}
		var t table
		for _, sh := range sheets[day] {
			_, _, err := s.read(sh, func(row usage.Row, _ *usage.Lot) {
				row.Team, row.User, row.Cost = "", "", 0
				t.add(row, new(usage.Lot))
			})
			if err != nil {
				return nil, err
			}
		}
		for n, c := range t.lots[usage.Lot{}] {
			row := join(n, *c)
			row.Day = string(day)
			page.Rows = append(page.Rows, row)
		}
		page.Version = changed[day]
	}
	return json.Marshal(page)
}

// CopyPages is like [Store.Copy] for an agent of release 0.4.0 or earlier.
func (s *Store) CopyPages(from Source, at *Cursor) error {
	s.rewind(at)
	began := s.now()
	for range maxPages {
		body, err := from.Get(fmt.Sprintf("%s?run=%s&version=%d", usage.PagePath, url.QueryEscape(at.source), at.version))
		if err != nil {
			return err
		}
		var page usage.Page
		if json.Unmarshal(body, &page) != nil || !validPage(&page) {
			return errInvalid
		}
		if err := s.mergePage(&from, &page); err != nil {
			return err
		}
		at.Run, at.Finished = page.Ledger, false
		at.source, at.version = page.Run, page.Version
		if !page.More {
			s.update(func() { s.learnLocked(page.Ledger, Run{Seen: began}) })
			return nil
		}
	}
	return errors.New("its totals are still being read")
}

func validPage(page *usage.Page) bool {
	hasInvalidDay := func(r usage.Row) bool { return period(r.Day).isMonth() || !period(r.Day).valid() }
	return validID().MatchString(page.Ledger) && !slices.ContainsFunc(page.Rows, hasInvalidDay)
}

// admitPage adds the run for a page's ledger.
func (s *Store) admitPage(from *Source, page *usage.Page, days int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch r := s.runs[page.Ledger]; {
	case days > maxPeriods, r != nil && len(r.Weights) > maxPeriods:
		return errInvalid
	case r == nil && s.roomLocked(from.Region) <= 0:
		return errTooManyRuns
	case r == nil:
		s.learnLocked(page.Ledger, Run{Agent: from.Agent, Region: from.Region, Uncounted: droppedFrom(page)})
	case r.Ending == Finished: // its ledger now repeats the records of later runs
		return errors.New("it was rolled back to an older release, and will be read when it is upgraded again")
	}
	return nil
}

// mergePage raises each count to that in the page, so that an agent that was restored from a backup lowers none.
func (s *Store) mergePage(from *Source, page *usage.Page) error {
	days := map[period][]usage.Row{}
	for _, row := range page.Rows {
		days[period(row.Day)] = append(days[period(row.Day)], row)
	}
	if err := s.admitPage(from, page, len(days)); err != nil {
		return err
	}
	for day, rows := range days {
		t, err := s.tableOf(s.find(page.Ledger, day))
		if err != nil {
			return err
		}
		for _, row := range rows {
			t.combine(row, new(usage.Lot), func(a, b int64) int64 { return max(a, b) })
		}
		if err := s.putCopy(t.encode(page.Ledger, day)); err != nil {
			return err
		}
	}
	return nil
}

// droppedFrom returns the time of which a ledger may have dropped totals, because of their age or number.
func droppedFrom(page *usage.Page) span {
	last := ""
	for _, row := range page.Rows {
		last = max(last, row.Day)
	}
	lastDay, err := time.Parse(time.DateOnly, last)
	if err != nil {
		return span{}
	}
	dropped, _ := time.Parse(time.DateOnly, page.Dropped) // zero if there is none
	return span{To: later(dropped, lastDay.AddDate(0, 0, -keptDays)).Add(24*time.Hour - time.Second)}
}

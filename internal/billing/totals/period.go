package totals

import "time"

// period is a day such as 2026-12-01 or a month such as 2026-12, in UTC.
type period string

const monthLayout = "2006-01"

func dayOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

func (p period) month() period { return p[:len(monthLayout)] }

func (p period) isMonth() bool { return len(p) == len(monthLayout) }

func (p period) valid() bool {
	_, err := time.Parse(time.DateOnly, p.firstDay())
	return err == nil
}

func (p period) firstDay() string {
	if p.isMonth() {
		return string(p) + "-01"
	}
	return string(p)
}

func (p period) lastDay() string {
	if !p.isMonth() {
		return string(p)
	}
	first, _ := time.Parse(monthLayout, string(p)) // periods are validated where they enter
	return dayOf(first.AddDate(0, 1, -1))
}

// overlaps reports whether p has any of the days from since to until.
func (p period) overlaps(since, until string) bool {
	return p.firstDay() <= until && since <= p.lastDay()
}

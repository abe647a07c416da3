package usage

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Row is the usage of one key and model on one day in one region, or a sum of such rows. A sum leaves
// out the columns that it was not grouped by.
type Row struct {
	Month  string `json:"month,omitempty"` // as 2006-01; only in a sum by month
	Day    string `json:"day,omitempty"`   // in UTC, as 2006-01-02
	Team   string `json:"team,omitempty"`
	Key    string `json:"key,omitempty"`
	User   string `json:"user,omitempty"`
	Model  string `json:"model,omitempty"`
	Region string `json:"region,omitempty"` // the region that counted it, normally the one that accepted the client

	Requests int64 `json:"requests"`
	Input    int64 `json:"input_tokens"`
	Cached   int64 `json:"cached_tokens"` // part of Input
	Output   int64 `json:"output_tokens"`
	// Estimated is the part of Input plus Output that comes from requests with estimated counts.
	Estimated int64 `json:"estimated_tokens"`
	// EstimatedCached is the part of Cached that engines did not report.
	EstimatedCached int64 `json:"estimated_cached_tokens,omitempty"`
	// Hosted is the part of Input plus Output that hosted providers served.
	Hosted int64 `json:"provider_tokens,omitempty"`
	Cost   Money `json:"cost,omitempty"`
}

// group holds the columns that identify a row.
type group struct{ day, team, key, user, model, region string }

func (r *Row) add(s Row) {
	r.Requests = plus(r.Requests, s.Requests)
	r.Input = plus(r.Input, s.Input)
	r.Cached = plus(r.Cached, s.Cached)
	r.Output = plus(r.Output, s.Output)
	r.Estimated = plus(r.Estimated, s.Estimated)
	r.EstimatedCached = plus(r.EstimatedCached, s.EstimatedCached)
	r.Hosted = plus(r.Hosted, s.Hosted)
	r.Cost = r.Cost.Plus(s.Cost)
}

// plus returns the sum of two counts, or the largest count if the sum is larger.
func plus(a, b int64) int64 { return a + min(b, math.MaxInt64-max(0, a)) }

// namedDay is the start of a day in UTC, with its date.
type namedDay struct {
	start int64 // seconds since 1970
	date  string
}

// latestDay saves formatting the date for every request.
var latestDay atomic.Pointer[namedDay]

func dayOf(t time.Time) string {
	const day = 24 * time.Hour
	known := latestDay.Load()
	if known == nil || t.Unix() < known.start || t.Unix() >= known.start+int64(day/time.Second) {
		known = &namedDay{t.Truncate(day).Unix(), t.UTC().Format(time.DateOnly)}
		latestDay.Store(known)
	}
	return known.date
}

// Row returns what r adds to the totals. It returns false for a request that no pod was given, and
// for one that another region counts with its tokens.
func (r *Record) Row() (Row, bool) {
	sent := r.Pod != "" || r.SpilledTo != "" || r.Provider != "" || r.Outcome == Open
	if !sent || r.Outcome == Refused || r.SpilledFrom != "" && r.Total() == 0 {
		return Row{}, false
	}
	row := Row{
		Day: dayOf(r.Time), Team: r.Team, Key: r.Key, User: r.User, Model: r.Model, Region: r.Region,
		Input: r.Input, Cached: r.Cached, Output: r.Output, Cost: r.Cost,
	}
	if r.Outcome != Open && r.SpilledFrom == "" {
		row.Requests = 1
	}
	if r.Estimated {
		row.Estimated = r.Total()
	}
	if r.CachedEstimated {
		row.EstimatedCached = r.Cached
	}
	if r.Provider != "" {
		row.Hosted = r.Total()
	}
	return row, true
}

// Report is the response to GET /api/v1/usage.
type Report struct {
	// Since and Until are the first and last day of the report, in UTC.
	Since string `json:"since"`
	Until string `json:"until"`
	// User is the query's user, if any.
	User string `json:"user,omitempty"`
	Rows []Row  `json:"rows"`
	// Warnings say which usage or costs may be missing from Rows.
	Warnings []string `json:"warnings,omitempty"`
	// Corrections describes the corrections of prices that have changed costs in Rows.
	Corrections []string `json:"corrections,omitempty"`
}

// Query selects and groups rows. Create it with [ParseQuery].
type Query struct {
	Since, Until string   // first and last day
	By           []string // columns to group by
	Key, Model   string   // empty for all
	User         string   // a key's user; empty for all
}

// columns lists the columns that a query can group by, in the order in which rows are sorted.
var columns = []string{"month", "day", "team", "key", "user", "model", "region"}

// ParseQuery reads the parameters since, until, by, key, user and model. By default, a query covers the day
// of now and groups by key and model.
func ParseQuery(v url.Values, now time.Time) (Query, error) {
	q := Query{Until: cmp.Or(v.Get("until"), dayOf(now)), Key: v.Get("key"), User: v.Get("user"), Model: v.Get("model")}
	q.Since = cmp.Or(v.Get("since"), q.Until)
	for _, day := range []string{q.Until, q.Since} {
		if _, err := time.Parse(time.DateOnly, day); err != nil {
			return q, fmt.Errorf("%q is not a date; write since and until like %s", day, dayOf(now))
		}
	}
	if q.Since > q.Until {
		return q, fmt.Errorf("since (%s) is later than until (%s)", q.Since, q.Until)
	}
	by := strings.Split(cmp.Or(v.Get("by"), "key,model"), ",")
	for _, name := range by {
		if !slices.Contains(columns, name) {
			return q, fmt.Errorf("cannot group by %q; use one or more of %s", name, strings.Join(columns, ","))
		}
	}
	q.By = slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return !slices.Contains(by, name) })
	return q, nil
}

// Selects reports whether a row has the key, user and model that q asks for.
func (q Query) Selects(r *Row) bool {
	hasKey := q.Key == "" || r.Key == q.Key
	hasUser := q.User == "" || r.User == q.User
	hasModel := q.Model == "" || r.Model == q.Model
	return hasKey && hasUser && hasModel
}

// Sum returns the report for the rows that q selects.
func (q Query) Sum(rows iter.Seq[Row]) Report {
	by := func(column string) bool { return slices.Contains(q.By, column) }
	byMonth, byDay, byTeam, byKey, byUser, byModel, byRegion := by("month"), by("day"), by("team"), by("key"), by("user"), by("model"), by("region")
	report := Report{Since: q.Since, Until: q.Until, User: q.User, Rows: []Row{}}
	index := map[group]int{}
	for r := range rows {
		if r.Day < q.Since || r.Day > q.Until || !q.Selects(&r) {
			continue
		}
		month, day := keep(byMonth, r.Day[:min(len(r.Day), len("2006-01"))]), keep(byDay, r.Day)
		g := group{cmp.Or(day, month), keep(byTeam, r.Team), keep(byKey, r.Key), keep(byUser, r.User), keep(byModel, r.Model), keep(byRegion, r.Region)}
		at, ok := index[g]
		if !ok { // the names may be parts of a large buffer
			g = group{g.day, strings.Clone(g.team), strings.Clone(g.key), strings.Clone(g.user), strings.Clone(g.model), strings.Clone(g.region)}
			at = len(report.Rows)
			index[g] = at
			report.Rows = append(report.Rows, Row{Month: month, Day: day, Team: g.team, Key: g.key, User: g.user, Model: g.model, Region: g.region})
		}
		report.Rows[at].add(r)
	}
	slices.SortFunc(report.Rows, func(a, b Row) int {
		return slices.Compare([]string{a.Month, a.Day, a.Team, a.Key, a.User, a.Model, a.Region}, []string{b.Month, b.Day, b.Team, b.Key, b.User, b.Model, b.Region})
	})
	return report
}

func keep(wanted bool, value string) string {
	if wanted {
		return value
	}
	return ""
}

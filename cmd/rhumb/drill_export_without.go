package main

import (
	"fmt"
	"net/url"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
)

// exportExclusion holds the flags that leave load out of an export's peaks.
type exportExclusion struct{ keys, times []string }

func (x *exportExclusion) flags(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&x.keys, "without-key", nil, "leave the requests of this API `key`, given by its name, out of the peaks; may be repeated")
	cmd.Flags().StringArrayVar(&x.times, "without-time", nil,
		"leave this `period` out of the peaks: a day (UTC) like 2026-12-01, or FROM/TO with two times as in --since; may be repeated")
}

func (x *exportExclusion) isSet() bool { return len(x.keys)+len(x.times) > 0 }

// query returns the parameters for GET /api/v1/peaks.
func (x *exportExclusion) query(now time.Time) (url.Values, error) {
	query := url.Values{"without_key": x.keys}
	for _, text := range x.times {
		from, to, ok := parsePeriod(text, now)
		if !ok {
			return nil, badInput{fmt.Errorf("--without-time %s: write a day like 2026-12-01, or FROM/TO with the earlier time first, "+
				"like 2h/30m or 2026-12-01T09:00:00Z/2026-12-01T10:00:00Z", text)}
		}
		query.Add("without_time", from.Format(time.RFC3339)+"/"+to.Format(time.RFC3339))
	}
	return query, nil
}

// parsePeriod reads a day, or two times. A day at the end is included.
func parsePeriod(text string, now time.Time) (from, to time.Time, ok bool) {
	first, last, isPair := strings.Cut(text, "/")
	if !isPair {
		last = first
	}
	from, hasFrom := parsePast(first, now)
	to, hasTo := parsePast(last, now)
	if _, err := time.Parse(time.DateOnly, last); err == nil {
		to = to.AddDate(0, 0, 1)
	}
	return from, to, hasFrom && hasTo && from.Before(to)
}

// printBusiestDays shows where the peaks come from.
func printBusiestDays(cmd *cobra.Command, rows [][]string) error {
	if rows == nil {
		return nil
	}
	w := tabwriter.NewWriter(cmd.ErrOrStderr(), 0, 0, 2, ' ', 0)
	for _, row := range rows {
		for i := range row {
			row[i] = terminalCell(row[i])
		}
		_, _ = fmt.Fprintln(w, strings.Join(row, "\t")) // Flush reports errors
	}
	_, _ = fmt.Fprintln(w, "Each model's first row is its peak. If that was a load test or a flood, add --without-key or --without-time.")
	return w.Flush()
}

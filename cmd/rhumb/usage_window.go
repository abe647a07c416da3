package main

import (
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const (
	daySyntax   = "a date like 2026-12-01, a month like 2026-12, or an age like 7d"
	monthLayout = "2006-01"
)

// usageWindow returns the parameters since and until, as far as the flags of rhumb usage set them.
func usageWindow(flags *pflag.FlagSet, now time.Time) (url.Values, error) {
	value := func(name string) string { return flags.Lookup(name).Value.String() }
	since, until := value("since"), value("until")
	if flags.Changed("month") {
		if since != "" || until != "" {
			return nil, errors.New("use either --month, or --since and --until")
		}
		since, until = value("month"), value("month")
		if _, err := time.Parse(monthLayout, since); err != nil {
			return nil, fmt.Errorf("--month %q: write a month like %s", since, now.UTC().Format(monthLayout))
		}
	}
	params := url.Values{}
	if since != "" {
		first, err := parseSince(since, now)
		if err != nil {
			return nil, err
		}
		params.Set("since", first.Format(time.DateOnly))
	}
	if until != "" {
		first, last, err := parseDays(until, now)
		if err != nil {
			return nil, fmt.Errorf("--until %s: %w", until, err)
		}
		if since == "" && !first.Equal(last) {
			return nil, fmt.Errorf("--until %s needs --since; for that month alone, use --month", until)
		}
		params.Set("until", last.Format(time.DateOnly))
	}
	return params, nil
}

// parseSince returns the day that the value of --since names.
func parseSince(text string, now time.Time) (time.Time, error) {
	first, _, err := parseDays(text, now)
	if err != nil {
		return first, fmt.Errorf("--since %s: %w", text, err)
	}
	if first.After(now) {
		return first, fmt.Errorf("%s has not begun; today is %s in UTC", text, now.UTC().Format(time.DateOnly))
	}
	return first, nil
}

// parseDays returns the first and last day that text names. It refuses parts of days, which totals cannot show.
func parseDays(text string, now time.Time) (first, last time.Time, err error) {
	const day = 24 * time.Hour
	if month, err := time.Parse(monthLayout, text); err == nil {
		return month, month.AddDate(0, 1, -1), nil
	}
	for _, layout := range []string{time.DateOnly, time.RFC3339} {
		if t, err := time.Parse(layout, text); err == nil && t.Equal(t.Truncate(day)) {
			return t.UTC(), t.UTC(), nil
		}
	}
	if age, ok := userfile.ParseDuration(text); ok && age >= 0 && age%day == 0 {
		t := now.Add(-age).UTC()
		return t, t, nil
	}
	return first, last, errors.New("usage is reported by whole days in UTC; write " + daySyntax)
}

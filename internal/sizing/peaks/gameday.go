package peaks

import (
	"slices"
	"strings"
	"time"
)

const (
	gameDayPrefix = "game day of "
	gameDayLength = " for "

	// aftermath is how long clients may still retry after a game day.
	aftermath = time.Minute
	// longestGameDay bounds the history that one override can hide.
	longestGameDay = 6 * time.Hour
)

// GameDayReason returns the reason for a game day's overrides, by which directors keep it out of their peaks.
func GameDayReason(start time.Time, length time.Duration) string {
	return gameDayPrefix + start.UTC().Format(time.RFC3339Nano) + gameDayLength + length.String()
}

// NoteOverride takes the reason of an override that is in effect. If that is a game day's, none of its minutes becomes a peak,
// because it adds probes and causes retries.
func (b *Book) NoteOverride(now time.Time, reason string) {
	text, isGameDay := strings.CutPrefix(reason, gameDayPrefix)
	startText, lengthText, _ := strings.Cut(text, gameDayLength)
	start, err := time.Parse(time.RFC3339Nano, startText)
	if !isGameDay || err != nil || now.Sub(start).Abs() > longestGameDay {
		return
	}
	length, _ := time.ParseDuration(lengthText)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.gameDay = Period{start, start.Add(max(now.Sub(start), min(length, longestGameDay)) + aftermath)}
	for _, m := range b.kept.Models {
		m.Minutes = slices.DeleteFunc(m.Minutes, func(p Peak) bool { return b.gameDay.touches(p.At) })
	}
}

package trace

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/internal/table"
)

var errNameUnit = errors.New("name the column t_s for seconds, t_ms for milliseconds, t_us for microseconds or t_ns for nanoseconds")

var unitNames = map[time.Duration]string{
	time.Second: "seconds", time.Millisecond: "milliseconds", time.Microsecond: "microseconds", time.Nanosecond: "nanoseconds",
}

// source says how the unit of a time is known.
type source int

const (
	fromDate     source = iota
	fromLabel           // the cell or its heading states it
	fromUnixTime        // the number is a recent Unix time in that unit
	fromMooncake        // the columns are named as in the Mooncake traces, which count whole milliseconds
)

// reading says how a time was understood.
type reading struct {
	source source
	unit   time.Duration
	unix   time.Duration // the unit in which the number is a Unix time, or 0
}

// readingOf finds the unit of a number in the time column, and reports whether there is one.
func (l *layout) readingOf(n table.Number) (reading, bool) {
	unix := unixUnit(n.Value)
	switch {
	case n.Unit != 0:
		return reading{source: fromLabel, unit: n.Unit}, true
	case l.unit != 0:
		return reading{fromLabel, l.unit, unix}, true
	case unix != 0:
		return reading{fromUnixTime, unix, unix}, true
	default:
		return reading{source: fromMooncake, unit: time.Millisecond}, l.mooncake && n.Value == math.Trunc(n.Value)
	}
}

// unixUnit returns the unit in which a number is a Unix time between the years 2014 and 2049, or 0.
func unixUnit(value float64) time.Duration {
	for _, unit := range [...]time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond} {
		if seconds := value * unit.Seconds(); seconds >= 1.4e9 && seconds < 2.5e9 {
			return unit
		}
	}
	return 0
}

// timeColumn holds what the readings of all times have in common.
type timeColumn struct {
	reading
	name string
	line int // of the first request
}

// add checks that a further time is read like the earlier ones.
func (c *timeColumn) add(r reading) error {
	if r.unix != c.unix {
		c.unix = 0
	}
	isOtherGuess := r.source != fromLabel && r.unit != c.unit
	switch {
	case (r.source == fromDate) != (c.source == fromDate):
		return errors.New("the times mix dates and numbers; use one form")
	case r.source != c.source, isOtherGuess:
		return fmt.Errorf("%s: this time and that of line %d may have different units; use one unit, and %w", c.name, c.line, errNameUnit)
	}
	return nil
}

const (
	// The mean interval between requests at which Mooncake's unit is believed. The limits are a factor of 1,000 apart, so
	// the same times in seconds or microseconds fall outside them.
	minMooncakeGap = 10 * time.Millisecond
	maxMooncakeGap = 10 * time.Second
	// minRateSample is the number of requests below which a trace may be one burst or pause, whose rate says nothing.
	minRateSample = 10
	// maxUnixGap is the mean interval above which apparent Unix times may be those of a finer clock, such as a host's uptime.
	maxUnixGap = time.Minute
)

// check returns an error if the trace as a whole leaves its unit ambiguous, or a warning if the unit is merely surprising.
func (c *timeColumn) check(t *Trace) (warning string, err error) {
	gap := t.Every()
	switch c.source {
	case fromMooncake:
		if !t.HasPrefixes() {
			return "", fmt.Errorf("the unit is unknown, because a trace without hash_ids may not count milliseconds as Mooncake's do; %w", errNameUnit)
		}
		isPlausible := gap > minMooncakeGap && gap <= maxMooncakeGap
		if !isPlausible && len(t.Requests) >= minRateSample {
			return "", fmt.Errorf("the unit is unknown, because Mooncake's milliseconds would mean a request every %s; %w", gap, errNameUnit)
		}
	case fromLabel:
		unixGap := float64(gap) * float64(c.unix) / float64(c.unit)
		if c.unix > c.unit && unixGap <= float64(maxUnixGap) {
			return "", fmt.Errorf("the heading says %s, but the values look like Unix times in %s; make the times start at 0 if the heading is right, or else %w",
				unitNames[c.unit], unitNames[c.unix], errNameUnit)
		}
	case fromUnixTime:
		if gap > maxUnixGap {
			return fmt.Sprintf("%s was read as Unix times in %s, which means a request every %s; if that is wrong, %v",
				c.name, unitNames[c.unit], gap.Round(time.Second), errNameUnit), nil
		}
	}
	return "", nil
}

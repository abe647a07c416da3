package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// A flag whose help has repeatable takes a list. It becomes commaList for those that are split at commas.
const (
	repeatable = "can be repeated"
	commaList  = "repeat or separate with commas"
)

// unifyFlags makes the flags of cmd read numbers and durations as the configuration file does, and
// lists with commas.
func unifyFlags(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			syntax, _ := pflag.UnquoteUsage(f)
			switch kind := f.Value.Type(); {
			case kind == "int", kind == "int64", kind == "uint16":
				f.Value = amountValue{f.Value}
			case kind == "duration":
				f.Value = durationValue{f.Value, f.Name == "expires"}
				f.DefValue = strings.TrimPrefix(f.DefValue, "0s") // hidden, as for a list
			case kind == "stringArray" && strings.Contains(f.Usage, repeatable) && !strings.ContainsAny(syntax, ",="):
				f.Value, f.Usage = listValue{f.Value}, strings.Replace(f.Usage, repeatable, commaList, 1)
				f.DefValue = strings.TrimPrefix(f.DefValue, "[]") // pflag hides an empty default only for its own types
			}
		})
	}
}

// amountValue is an integer flag that accepts 5M, and for which a leading zero does not mean octal.
type amountValue struct{ pflag.Value }

// Set implements [pflag.Value].
func (v amountValue) Set(text string) error {
	if n, ok := userfile.ParseInt(text); ok {
		if v.Value.Set(strconv.FormatInt(n, 10)) != nil {
			return errors.New("out of range")
		}
		return nil
	}
	if v.Value.Set(text) != nil { // pflag also reads hexadecimal
		return errors.New("want a whole number, like 500, 20k or 1.5M")
	}
	return nil
}

var errNoDuration = errors.New("want a duration, like 30s, 12h or 7d")

// durationValue is a duration flag that also accepts days and weeks.
type durationValue struct {
	pflag.Value
	isLifetime bool // it also accepts the date on which it ends
}

// Set implements [pflag.Value].
func (v durationValue) Set(text string) error {
	if end, ok := keysfile.ParseExpiry(text); ok && v.isLifetime {
		return v.Value.Set(time.Until(end).String())
	}
	d, ok := userfile.ParseDuration(text)
	if !ok {
		return errNoDuration
	}
	return v.Value.Set(d.String())
}

// listValue is a repeatable flag that also splits its values at commas.
type listValue struct{ pflag.Value }

// Set implements [pflag.Value].
func (v listValue) Set(text string) error {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item == "" {
			return errors.New("the list has an empty item") // dropping it could turn a restriction into none
		}
		if err := v.Value.Set(item); err != nil {
			return err
		}
	}
	return nil
}

// String implements [pflag.Value]. It returns "" for an empty list.
func (v listValue) String() string { return strings.TrimPrefix(v.Value.String(), "[]") }

// pastSyntax describes the values that pastTime accepts.
const pastSyntax = "an age like 30m or 7d, a date like 2026-12-01, or an RFC 3339 time"

// pastTime returns the time that a string flag names. A date stands for the start of that day in UTC.
func pastTime(f *pflag.Flag, now time.Time) (time.Time, error) {
	if t, ok := parsePast(f.Value.String(), now); ok {
		return t, nil
	}
	return time.Time{}, badInput{fmt.Errorf("--%s %s: write %s", f.Name, f.Value, pastSyntax)}
}

func parsePast(text string, now time.Time) (time.Time, bool) {
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.UTC(), true
		}
	}
	age, ok := userfile.ParseDuration(text)
	return now.Add(-age).UTC(), ok && age >= 0
}

// absolute returns a path that is valid in any working directory. It leaves an empty one as it is.
func absolute(path string) string {
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}

package keysfile

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Setting is one of a key's settings that an operator chooses.
type Setting struct {
	// Name is a path such as limits.budget.
	Name string
	// Text is the value as people read it, and yaml as a file has it.
	Text, yaml string
}

type settingList []Setting

func (l *settingList) plain(name string, isSet bool, value any) {
	if isSet {
		text := fmt.Sprint(value)
		*l = append(*l, Setting{name, text, text})
	}
}

func (l *settingList) quoted(name, text string) {
	if text != "" {
		*l = append(*l, Setting{name, text, strconv.Quote(text)})
	}
}

func addNames[T ~string](l *settingList, name string, names []T) {
	if len(names) == 0 {
		return
	}
	var texts, quoted []string
	for _, n := range names {
		texts, quoted = append(texts, string(n)), append(quoted, strconv.Quote(string(n)))
	}
	*l = append(*l, Setting{name, "[" + strings.Join(texts, ", ") + "]", "[" + strings.Join(quoted, ", ") + "]"})
}

func (l *settingList) limits(section string, q quota.Limits) {
	count := func(name string, value int64) { l.plain(section+name, value != 0, value) }
	count(".requests_per_minute", q.RequestsPerMinute)
	count(".concurrent_streams", q.ConcurrentStreams)
	count(".tokens_per_minute", q.TokensPerMinute)
	count(".tokens_per_day", q.TokensPerDay)
	count(".tokens_per_month", q.TokensPerMonth)
	l.plain(section+".budget", q.Budget != 0, q.Budget)
}

// ListSettings returns those of a key's settings that are set, in the order of a file.
func ListSettings(k keyring.Key) []Setting {
	var l settingList
	l.plain("disabled", k.Disabled, true)
	l.quoted("team", k.Team)
	addNames(&l, "models", k.Models)
	addNames(&l, "regions", k.Regions)
	addNames(&l, "geographies", k.Geographies)
	addNames(&l, "providers", k.Providers)
	l.plain("rate", k.Rate > 0, strconv.FormatFloat(k.Rate, 'f', -1, 64))
	l.plain("burst", k.Burst > 0, k.Burst)
	if !k.Expires.IsZero() {
		l.quoted("expires", k.Expires.UTC().Format(time.RFC3339))
	}
	l.plain("priority", k.Class != core.ClassNormal, k.Class)
	l.limits("limits", k.Limits)
	l.quoted("user_from", k.UserFrom)
	l.limits("user_limits", k.UserLimits)
	return l
}

// Settings returns the lines of [Entry] that an operator chooses.
func Settings(k keyring.Key) string {
	var b strings.Builder
	open := ""
	for _, s := range ListSettings(k) {
		section, name, isNested := strings.Cut(s.Name, ".")
		switch {
		case !isNested:
			b.WriteString("  " + s.Name)
		case section == open:
			b.WriteString("    " + name)
		default:
			b.WriteString("  " + section + ":\n    " + name)
		}
		b.WriteString(": " + s.yaml + "\n")
		open = section
	}
	return b.String()
}

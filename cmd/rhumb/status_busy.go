package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
)

// formatBusy returns a table of the keys and users that hold and wait for each busy model. It says how to cap each model's first
// key, unless a finding does.
func formatBusy(o *adminapi.Overview) string {
	var rows [][]any
	var notes []string
	note := func(line string) {
		isInFinding := slices.ContainsFunc(o.Attention, func(f adminapi.Finding) bool { return strings.Contains(f.Detail, line) })
		if !isInFinding && !slices.Contains(notes, line) {
			notes = append(notes, line)
		}
	}
	for _, b := range o.Busy {
		if b.Region != "" {
			continue
		}
		for _, k := range b.Keys {
			rows = append(rows, []any{b.Model, cmp.Or(k.ID, "(no key)"), k.Running, k.Queued})
			for _, u := range b.UsersOf(k.ID) {
				rows = append(rows, []any{b.Model, k.ID + ", user " + u.Name, u.Running, u.Queued})
			}
		}
		if b.Others != (overload.Requests{}) {
			rows = append(rows, []any{b.Model, "(others)", b.Others.Running, b.Others.Queued})
		}
		if b.Cap != "" {
			note(b.Advice + ": " + b.Cap)
		}
		for _, w := range b.Warnings {
			note("Keys may be missing: " + w)
		}
	}
	lines := mapSlice(notes, terminalCell)
	if len(rows) > 0 {
		lines = slices.Insert(lines, 0, textTable("BUSY MODEL\tKEY\tRUNNING\tQUEUED", rows, func(row []any) []any { return row }))
	}
	if len(lines) == 0 {
		return ""
	}
	return fmt.Sprintf("\n%s\n\n", strings.Join(lines, "\n"))
}

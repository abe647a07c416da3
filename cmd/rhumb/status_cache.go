package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// optionalColumn is a column that is shown only if format returns text for some model.
type optionalColumn struct {
	title  string
	format func(*adminapi.Model) string
}

type optionalColumns []optionalColumn

// cacheColumnsOf returns the columns about caches that have anything to show.
func cacheColumnsOf(all regionList) optionalColumns {
	columns := optionalColumns{{"CACHED", formatCacheHitRate}, {"CONTEXTS", formatCacheFill}, {"HELD", formatHeldBack}}
	return slices.DeleteFunc(columns, func(c optionalColumn) bool { return !slices.ContainsFunc(all, c.hasText) })
}

func (c optionalColumn) hasText(r adminapi.Region) bool {
	return slices.ContainsFunc(r.Models, func(m adminapi.Model) bool { return c.format(&m) != "" })
}

// titles returns each title with its separator.
func (all optionalColumns) titles() (row string) {
	for _, c := range all {
		row += c.title + "\t"
	}
	return row
}

// cells returns each of a model's cells with its separator.
func (all optionalColumns) cells(m *adminapi.Model) (row string) {
	for _, c := range all {
		row += cmp.Or(c.format(m), "-") + "\t"
	}
	return row
}

func formatCacheHitRate(m *adminapi.Model) string {
	if m.CacheHitRate == nil {
		return ""
	}
	return fmt.Sprintf("%.0f%%", *m.CacheHitRate*100)
}

func formatCacheFill(m *adminapi.Model) string {
	switch {
	case m.Caches == nil:
		return ""
	case m.Caches.Fill == nil:
		return "unknown"
	default:
		return fmt.Sprintf("%.0f%%", *m.Caches.Fill*100)
	}
}

func formatHeldBack(m *adminapi.Model) string {
	mayHold := m.Caches != nil && (m.Caches.HoldsBack || m.Caches.HeldBack > 0)
	if !mayHold {
		return ""
	}
	return fmt.Sprint(m.Caches.HeldBack)
}

package main

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// optionalColumn reports whether a column of a table is shown.
type optionalColumn bool

// cell returns text with its separator, or nothing if the column is hidden.
func (shown optionalColumn) cell(text string) string {
	if !shown {
		return ""
	}
	return text + "\t"
}

func hasCacheHitRate(r adminapi.Region) bool {
	return slices.ContainsFunc(r.Models, func(m adminapi.Model) bool { return m.CacheHitRate != nil })
}

func formatCacheHitRate(m *adminapi.Model) string {
	if m.CacheHitRate == nil {
		return "-"
	}
	return fmt.Sprintf("%.0f%%", *m.CacheHitRate*100)
}

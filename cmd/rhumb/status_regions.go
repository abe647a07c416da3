package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
)

// formatRegions returns the table of regions and the notes below it. It removes the aliases and followers from all, because they
// repeat the figures of other models.
func formatRegions(all regionList, aliases map[string]string, keepsColumns bool) string {
	if len(all) == 0 {
		return "no region has reported yet\n"
	}
	notes := slices.Concat(endpointNotes(all), aliasNotes(aliases), followerNotes(all))
	var rows []poolRow
	for i := range all {
		r := &all[i]
		r.Models = slices.DeleteFunc(r.Models, func(m adminapi.Model) bool { return aliases[m.Name] != "" || m.Follows != "" })
		rows = append(rows, rowsOf(r)...)
	}
	columns := poolColumns(rows, keepsColumns || !isCalm(all))
	return formatPools(columns, rows) + strings.Join(append(notes, unprovenNotes(all)...), "")
}

// poolRow is one model in one region.
type poolRow struct {
	region  *adminapi.Region
	model   *adminapi.Model // nil if the region has none
	isFirst bool            // of its region
}

func rowsOf(r *adminapi.Region) (rows []poolRow) {
	if len(r.Models) == 0 {
		return []poolRow{{region: r, isFirst: true}}
	}
	for i := range r.Models {
		rows = append(rows, poolRow{r, &r.Models[i], i == 0})
	}
	return rows
}

// isCalm reports whether every region is healthy, and no request waits.
func isCalm(all regionList) bool {
	return !slices.ContainsFunc(all, func(r adminapi.Region) bool {
		isHealthy := shownState(&r) == "ready" && r.Heard != "not" && r.Heard != "probe"
		return !isHealthy || slices.ContainsFunc(r.Models, func(m adminapi.Model) bool { return m.Queued > 0 })
	})
}

type poolColumn struct {
	title string
	cell  func(poolRow) string
	// isLeftOut means that the column would say nothing.
	isLeftOut bool
}

// poolColumns returns the columns for the rows. With isFull, each column that has a fixed position is among them.
func poolColumns(rows []poolRow, isFull bool) []poolColumn {
	noModel := func(has func(*adminapi.Model) bool) bool {
		return !slices.ContainsFunc(rows, func(row poolRow) bool { return row.model != nil && has(row.model) })
	}
	isOneRegion := rows[0].region == rows[len(rows)-1].region
	hasReason := slices.ContainsFunc(rows, func(row poolRow) bool { return row.reason() != "" })
	return slices.DeleteFunc([]poolColumn{
		{"REGION", regionCell(func(r *adminapi.Region) string { return r.ID }), false},
		{"STATE", regionCell(shownState), false},
		{"HEARD", regionCell(func(r *adminapi.Region) string { return r.Heard }), !isFull},
		{"AGO", regionCell(formatStatusAge), !isFull},
		{"MODEL", poolRow.modelName, false},
		{"PODS", ofModel(func(m *adminapi.Model) string { return fmt.Sprint(m.Pods) }), false},
		{"REQUESTS", ofModel(func(m *adminapi.Model) string { return fmt.Sprint(int(m.InFlight) + int(m.Queued)) }), false},
		{"SLOTS", ofModel(func(m *adminapi.Model) string { return formatSlots(m.Slots, m.Proven) }), false},
		{"QUEUED", ofModel(func(m *adminapi.Model) string { return fmt.Sprint(m.Queued) }), !isFull},
		{"TTFT", ofModel(formatTTFT), !isFull && noModel(func(m *adminapi.Model) bool { return formatTTFT(m) != "" })},
		{"SHARE", ofModel(formatShare), !isFull && (isOneRegion || noModel(func(m *adminapi.Model) bool { return m.Share > 0 }))},
		{"CACHED", ofModel(formatCacheHitRate), noModel(func(m *adminapi.Model) bool { return m.CacheHitRate != nil })},
		{"CONTEXTS", ofModel(formatCacheFill), noModel(hasContexts)},
		{"HELD", ofModel(formatHeldBack), noModel(func(m *adminapi.Model) bool { return formatHeldBack(m) != "" })},
		{"REASON", poolRow.reason, !hasReason},
	}, func(c poolColumn) bool { return c.isLeftOut })
}

func formatPools(columns []poolColumn, rows []poolRow) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(mapSlice(columns, func(c poolColumn) string { return c.title }), "\t"))
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(mapSlice(columns, func(c poolColumn) string { return c.cell(row) }), "\t"))
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return b.String()
}

// regionCell returns a cell that only a region's first row has.
func regionCell(format func(*adminapi.Region) string) func(poolRow) string {
	return func(row poolRow) string {
		if !row.isFirst {
			return ""
		}
		return format(row.region)
	}
}

// ofModel returns a cell with a model's figure, or a dash if there is no current one.
func ofModel(format func(*adminapi.Model) string) func(poolRow) string {
	return func(row poolRow) string {
		switch {
		case row.model == nil:
			return ""
		case row.region.Heard == "not":
			return "-"
		default:
			return cmp.Or(format(row.model), "-")
		}
	}
}

func (row poolRow) modelName() string {
	if row.model == nil {
		return ""
	}
	return row.model.Name
}

// healthyReason is the reason of a region about which there is nothing to say.
const healthyReason = "status fresh, endpoint answers"

// reason returns what is wrong with the model, or else the reason for the state of an unhealthy region.
func (row poolRow) reason() string {
	r := row.region
	if row.model != nil && r.State == "ready" && r.Heard != "not" {
		if problem := problemOf(row.model); problem != "" {
			return problem
		}
	}
	if !row.isFirst || r.Reason == healthyReason {
		return ""
	}
	return r.Reason
}

func formatStatusAge(r *adminapi.Region) string {
	return time.Duration(r.StatusAge * float64(time.Millisecond)).Round(100 * time.Millisecond).String()
}

// formatSlots returns a number of slots or, while proven is set because that is a guess, what is known instead.
func formatSlots(slots float64, proven *float64) string {
	switch {
	case proven == nil:
		return fmt.Sprintf("%g", slots)
	case *proven == 0:
		return "?"
	default:
		return fmt.Sprintf("%g+", *proven)
	}
}

func formatTTFT(m *adminapi.Model) string {
	if ms := cmp.Or(m.ClientTTFT, m.TTFT+m.Wait); ms > 0 { // a stale region has only the parts
		return fmt.Sprintf("%.0fms", ms)
	}
	return ""
}

func formatShare(m *adminapi.Model) string { return fmt.Sprintf("%.0f%%", 100*m.Share) }

// shownState returns a region's state, or "no-pods" or "failing" for a reachable region that spills requests over.
func shownState(r *adminapi.Region) string {
	if r.State == "ready" && !slices.ContainsFunc(r.Models, func(m adminapi.Model) bool { return m.Pods > 0 }) {
		return "no-pods"
	}
	if r.State == "ready" && slices.ContainsFunc(r.Models, func(m adminapi.Model) bool { return m.Failing == 1 }) {
		return "failing"
	}
	return r.State
}

// silentShare is adminapi.Model.Failing while the pods are silent.
const silentShare = float64(evict.SilentShare) / float64(core.Whole)

// problemOf returns what is wrong with a model in a ready region, or "".
func problemOf(m *adminapi.Model) string {
	switch {
	case m.Pods == 0:
		return "no pod takes requests"
	case m.Failing == 1:
		return "pods pass health checks, but fail or stall requests"
	case m.Failing >= silentShare:
		return "pods are silent: busy, or stalled"
	case m.HeldDown == 1:
		return fmt.Sprintf("in hold-down after %d crashes: takes only overflow", m.Crashes)
	case m.HeldDown > 0:
		return fmt.Sprintf("traffic is ramping up after %d crashes", m.Crashes)
	case m.Failing > 0:
		return fmt.Sprintf("recovering: serves %.0f%% of its requests", 100*(1-m.Failing))
	case m.States.Gone+m.States.Ejected > 0:
		return fmt.Sprintf("%d of %d pods are down", m.States.Gone+m.States.Ejected, m.States.Gone+m.States.Ejected+m.Pods)
	case m.Slowdown > 0:
		return fmt.Sprintf("slow for like requests: counts as %.0f ms farther away", m.Slowdown)
	}
	return ""
}

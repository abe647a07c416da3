package totals

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestSectionsSpanGzipMembers(t *testing.T) {
	var rows table
	const count = 3000 // the list needs several gzip members
	for i := range count {
		rows.add(usage.Row{Requests: 1}, &usage.Lot{Basis: usage.Basis{Sought: fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i)))}})
	}
	data := rows.encode("a", "2026-01-10").data
	var decoded table
	if _, err := decode(data, decoded.add); err != nil || !reflect.DeepEqual(decoded, rows) {
		t.Errorf("the sheet decodes to other rows: %v", err)
	}
	unzipped, err := gzip.NewReader(bytes.NewReader(data))
	must(t, err)
	plain, err := io.ReadAll(unzipped)
	must(t, err)
	flipped := bytes.Clone(data)
	flipped[len(data)-100]++
	for _, damaged := range [][]byte{flipped, data[:len(data)-1], compress(plain)} {
		if _, err := decode(damaged, skipRow); !errors.Is(err, errDamaged) {
			t.Errorf("got %v for a damaged list", err)
		}
	}
}

func TestCorrectionOutlastsItsDays(t *testing.T) {
	g := newGateway(t)
	correct := func(day int) {
		terms := g.Terms()
		since := time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC)
		terms.Corrections = terms.Corrections.With(terms.Corrections.Next(budget.Item{Model: "m"}, budget.Price{Input: 1e6}, since, g.time))
		g.SetTerms(terms)
	}
	for _, cost := range []usage.Money{0, 2, 900, 900} { // from 10 January
		r := g.record()
		r.Input, r.Cost, r.Pricing = 1, cost, usage.Basis{Sought: "m", Found: true}
		g.Add(r)
		g.time = g.time.AddDate(0, 0, 1)
	}
	correct(12)
	for range 3 {
		g.time = g.time.AddDate(0, 1, 0)
		g.serve()
	}
	must(t, g.Maintain())
	g.stop()
	g.start()
	want(t, g.Store, "2026-01", "2026-01", 4, "")
	correct(11)
	want(t, g.Store, "2026-01", "2026-01", 4, "from 2026-01-10 to 2026-01-11 is kept only as a whole")
	correct(1)
	want(t, g.Store, "2026-01", "2026-01", 4, "")
}

func TestEstimatedCachedTokensStayMarked(t *testing.T) {
	g := newGateway(t)
	for _, isEstimate := range []bool{true, false} {
		r := g.record()
		r.Tokens = usage.Tokens{Input: 100, Cached: 60, CachedEstimated: isEstimate}
		g.Add(r)
	}
	for range 2 { // the second time, only the month is kept
		report, err := g.Report(usage.Query{Since: "2026-01-01", Until: "2026-01-31"})
		must(t, err)
		if len(report.Rows) != 1 || report.Rows[0].Cached != 120 || report.Rows[0].EstimatedCached != 60 || report.Rows[0].Estimated != 0 {
			t.Errorf("on %v: %+v", g.time, report.Rows)
		}
		g.time = g.time.AddDate(0, 4, 0)
		must(t, g.Maintain())
	}
}

package node

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/director/whatif"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// peakState holds the fleet's measured load and throughput.
type peakState struct {
	book   peaks.Book
	latest atomic.Pointer[loadFigures]
}

// loadFigures is the result of one sample.
type loadFigures struct {
	loads whatif.Loads
	risks map[core.ModelName]whatif.Risk
}

func (p *peakState) figures() loadFigures {
	if f := p.latest.Load(); f != nil {
		return *f
	}
	return loadFigures{}
}

// peakLoop measures the fleet and saves its peaks until ctx is canceled.
func (n *Node) peakLoop(ctx context.Context) error {
	const pausePerByte = 200 * time.Microsecond // which limits writing to 5 kB a second
	var saveAfter time.Time
	var hasNews bool
	for range wakeup.Every(ctx, peaks.Step) {
		hasNews = n.samplePeaks(ctx) || hasNews
		overdue := time.Since(saveAfter)
		if isDue := hasNews && overdue >= 0; isDue || overdue > time.Hour {
			saveAfter = time.Now().Add(time.Duration(n.savePeaks()) * pausePerByte)
			hasNews = false
		}
	}
	if !n.isKilled() && n.peaks.latest.Load() != nil {
		n.savePeaks()
	}
	return nil
}

// samplePeaks takes one sample, and reports whether there is anything new to save.
func (n *Node) samplePeaks(ctx context.Context) bool {
	book := &n.peaks.book
	now := n.opts.Now()
	snapshot := n.snapshot()
	due := book.Sample(now, snapshot)
	for _, model := range due {
		book.Learn(now, model, n.latestRequests(ctx, snapshot, model))
	}
	if period := book.UsesDue(now, len(due) > 0); period > 0 {
		n.readUses(ctx, period)
	}
	w := n.loop.state.Load()
	book.SetFleet(snapshot, w.directory)
	for _, o := range w.table.Orders.Holds {
		book.NoteOverride(now, o.Reason)
	}
	figures := loadFigures{book.Loads(), map[core.ModelName]whatif.Risk{}}
	for _, m := range w.table.Models() {
		figures.risks[m] = whatif.RiskOf(w.table, &w.inputs, figures.loads, m)
	}
	n.peaks.latest.Store(&figures)
	isPeak := book.NotePeaks(now, func(m core.ModelName) []peaks.Place { return overview.Places(&w.inputs, m) })
	return isPeak || len(due) > 0
}

// readUses asks the agents what their clients have needed, and returns a warning for each agent that is missing.
func (n *Node) readUses(ctx context.Context, period time.Duration) []string {
	latest, warnings := n.usage.Uses(ctx, period)
	n.peaks.book.LearnUses(n.opts.Now(), latest)
	return warnings
}

// latestRequests returns every region's latest records of a model. It leaves out a region of which an agent is missing,
// because its pods would seem emptier than they were.
func (n *Node) latestRequests(ctx context.Context, s core.Snapshot, model core.ModelName) []usage.Request {
	lost := map[core.RegionID]int{}
	for _, a := range n.usageAgents() {
		if a.Lost {
			lost[a.Region]++
		}
	}
	all := make([][]usage.Request, len(s.Regions()))
	var queries sync.WaitGroup
	for i, r := range s.Regions() {
		queries.Go(func() {
			latest := n.usage.Requests(ctx, usage.Filter{Region: string(r.ID), Model: string(model), Limit: requestrecords.MaxListed, Minutes: 1, Adapters: true})
			if len(latest.Warnings) <= lost[r.ID] {
				all[i] = latest.Requests
			}
		})
	}
	queries.Wait()
	return slices.Concat(all...)
}

func (n *Node) restorePeaks() {
	if n.opts.StateFile == "" {
		return
	}
	file := n.opts.StateFile + peaks.Suffix
	data, err := os.ReadFile(file)
	if err == nil {
		err = n.peaks.book.Restore(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		kept, renameErr := userfile.SetAside(file) // a later release may have written it
		n.log.Warn("failed to read the daily peaks; their history begins again", "file", kept, "error", errors.Join(err, renameErr))
	}
}

// savePeaks writes the book, and returns its size.
func (n *Node) savePeaks() int {
	if n.opts.StateFile == "" {
		return 0
	}
	data, err := n.peaks.book.Encode()
	if err == nil {
		err = atomicfile.Save(n.opts.StateFile+peaks.Suffix, data, 0o600)
	}
	diagnostics.Wrote(n.log, "the daily peaks", err)
	return len(data)
}

// adminPeaks serves ?since=TIME&without_key=ID&without_time=FROM/TO.
func (n *Node) adminPeaks(r *http.Request) (any, error) {
	var since time.Time
	if text := r.URL.Query().Get("since"); text != "" && since.UnmarshalText([]byte(text)) != nil {
		return nil, admin.Invalid("since is %q; use an RFC 3339 time, like 2026-12-01T00:00:00Z", text)
	}
	exclusion, err := parseExclusion(r.URL.Query())
	if err != nil {
		return nil, err
	}
	unread := n.readUses(r.Context(), time.Hour)
	w := n.loop.state.Load()
	n.peaks.book.SetFleet(n.snapshot(), w.directory)
	out := n.peaks.book.Report(since, exclusion)
	out.Warnings = append(out.Warnings, unread...)
	for _, o := range w.table.Orders.Holds {
		if o.Retires() {
			out.Forget(string(o.Model))
		}
	}
	for _, m := range out.Models {
		out.Uses = whatif.WithHosts(out.Uses, w.table, &w.inputs, core.ModelName(m.Name))
	}
	return out, nil
}

func parseExclusion(query url.Values) (peaks.Exclusion, error) {
	const most = 100
	out := peaks.Exclusion{Keys: query["without_key"]}
	if len(out.Keys)+len(query["without_time"]) > most || slices.Contains(out.Keys, "") {
		return out, admin.Invalid("leave out at most %d keys and times, and give each key its name", most)
	}
	for _, text := range query["without_time"] {
		var p peaks.Period
		from, to, _ := strings.Cut(text, "/")
		if p.From.UnmarshalText([]byte(from)) != nil || p.To.UnmarshalText([]byte(to)) != nil || p.To.Before(p.From) {
			return out, admin.Invalid("without_time is %q; use two RFC 3339 times, like 2026-12-01T09:00:00Z/2026-12-01T10:00:00Z", text)
		}
		out.Times = append(out.Times, p)
	}
	return out, nil
}

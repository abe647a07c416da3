package fuzz

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/simulations"
)

// Options configures a fuzzing run.
type Options struct {
	// For limits the time in which new drills start, and Drills their number. Zero means no
	// limit.
	For    time.Duration
	Drills int
	// Seed is the first drill's seed. Later drills use consecutive seeds.
	Seed uint64
	// Workers is the number of parallel runs. The default is GOMAXPROCS.
	Workers int
	// Keep, if set, is the directory to which minimized failing drills are written.
	Keep string
	// Except lists invariants to ignore, such as known failures.
	Except []Invariant
	// Progress, if not nil, is called after each drill. Calls are serialized.
	Progress func(Report)

	bug injectedBug
}

// Report summarizes a fuzzing run.
type Report struct {
	Drills   int               `json:"drills"`
	Requests int               `json:"requests"` // total over all drills
	Virtual  time.Duration     `json:"virtual"`  // total virtual time
	Took     time.Duration     `json:"took"`
	Failed   map[Invariant]int `json:"failed"`
	Found    []Found           `json:"found"`
}

// Found is a minimized drill that violates an invariant.
type Found struct {
	Violation
	Seed uint64 `json:"seed"`
	// File is the path of the saved drill, if any.
	File  string             `json:"file,omitempty"`
	Drill *simulations.Drill `json:"-"`
}

// Line returns a one-line summary.
func (r Report) Line() string {
	perMinute := float64(r.Drills) / max(r.Took.Minutes(), 1e-9)
	line := fmt.Sprintf("%d drills in %s, %.0f per minute, %d requests", r.Drills, r.Took.Round(time.Second), perMinute, r.Requests)
	for _, i := range slices.Sorted(maps.Keys(r.Failed)) {
		line += fmt.Sprintf(", %d violated %s", r.Failed[i], i)
	}
	return line
}

// String implements fmt.Stringer.
func (r Report) String() string {
	lines := []string{r.Line()}
	for _, f := range r.Found {
		lines = append(lines, fmt.Sprintf("seed %d, %s", f.Seed, f.Violation))
		if f.File != "" {
			lines = append(lines, "  "+f.File)
		}
	}
	return strings.Join(lines, "\n")
}

// Again checks the invariants on existing drills, without minimizing them.
func Again(ctx context.Context, drills []*simulations.Drill) (Report, error) {
	began := time.Now()
	out := Report{Failed: map[Invariant]int{}}
	for _, d := range drills {
		result, violations, err := run(ctx, d, injectedBug{})
		if err != nil {
			return out, fmt.Errorf("drill %s: %w", d.Name, err)
		}
		for _, v := range violations {
			out.Failed[v.Invariant]++
			out.Found = append(out.Found, Found{Violation: v, Seed: d.Seed, File: d.Name, Drill: d})
		}
		out.Drills, out.Requests, out.Virtual = out.Drills+1, out.Requests+result.Requests, out.Virtual+d.For
	}
	out.Took = time.Since(began)
	return out, nil
}

const (
	// rerunEvery sets how often determinism is checked: one drill in this many runs twice, and the
	// two results are compared.
	rerunEvery = 50
	// maxFindings is the number of failures minimized per invariant. More would be slow and add
	// little.
	maxFindings = 3
	// shrinkGrace is the time allowed after Options.For to finish minimizing.
	shrinkGrace = 2 * time.Minute
)

// fuzzer is the shared state of a fuzzing run.
type fuzzer struct {
	Options
	began time.Time

	mu   sync.Mutex
	next uint64
	out  Report
}

// Run fuzzes until a limit in o is reached or ctx is canceled.
func Run(ctx context.Context, o Options) (Report, error) {
	h := &fuzzer{Options: o, began: time.Now(), next: o.Seed, out: Report{Failed: map[Invariant]int{}}}
	if o.For > 0 {
		limited, cancel := context.WithTimeout(ctx, o.For+shrinkGrace)
		defer cancel()
		ctx = limited
	}
	g, inner := errgroup.WithContext(ctx)
	for range cmp.Or(o.Workers, runtime.GOMAXPROCS(0)) {
		g.Go(func() error {
			for inner.Err() == nil {
				seed, ok := h.nextSeed()
				if !ok {
					return nil
				}
				if err := h.runSeed(inner, seed); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := g.Wait()
	if ctx.Err() != nil {
		err = nil // return the partial report
	}
	slices.SortFunc(h.out.Found, func(a, b Found) int { return cmp.Compare(a.Seed, b.Seed) })
	h.out.Took = time.Since(h.began)
	return h.out, err
}

// nextSeed returns the next seed, or false once a limit is reached.
func (h *fuzzer) nextSeed() (uint64, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := h.next - h.Seed
	if h.For > 0 && time.Since(h.began) >= h.For || h.Drills > 0 && n >= uint64(h.Drills) {
		return 0, false
	}
	h.next++
	return h.next - 1, true
}

// runSeed generates and runs one drill, and minimizes it if it fails.
func (h *fuzzer) runSeed(ctx context.Context, seed uint64) error {
	d, err := Draw(seed)
	if err != nil {
		return err
	}
	result, violations, err := run(ctx, d, h.bug)
	if err != nil {
		return err
	}
	if seed%rerunEvery == 0 {
		second, _, err := run(ctx, d, h.bug)
		if err != nil {
			return err
		}
		if !reflect.DeepEqual(result, second) {
			violations = append(violations, Violation{Same, d.For, "two runs with the same seed gave different results"})
		}
	}
	for _, v := range violations {
		if slices.Contains(h.Except, v.Invariant) {
			continue
		}
		if err := h.recordFailure(ctx, d, v); err != nil {
			return err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.out.Drills++
	h.out.Requests += result.Requests
	h.out.Virtual += d.For
	h.out.Took = time.Since(h.began)
	if h.Progress != nil {
		h.Progress(h.out)
	}
	return nil
}

// recordFailure counts a violation. For the first maxFindings violations of each invariant, it also
// minimizes and saves the drill.
func (h *fuzzer) recordFailure(ctx context.Context, d *simulations.Drill, v Violation) error {
	h.mu.Lock()
	h.out.Failed[v.Invariant]++
	n := h.out.Failed[v.Invariant]
	h.mu.Unlock()
	if n > maxFindings {
		return nil
	}
	found := Found{Seed: d.Seed, Drill: d, Violation: v}
	if v.Invariant != Same {
		found.Drill, found.Violation = shrink(ctx, d, v, maxShrinks, func(smaller *simulations.Drill) (Violation, bool) {
			_, violations, err := run(ctx, smaller, h.bug)
			i := slices.IndexFunc(violations, func(x Violation) bool { return x.Invariant == v.Invariant })
			if err != nil || i < 0 {
				return Violation{}, false
			}
			return violations[i], true
		})
	}
	if err := h.save(&found); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.out.Found = append(h.out.Found, found)
	return nil
}

// save writes a failing drill to the Keep directory.
func (h *fuzzer) save(f *Found) error {
	if h.Keep == "" {
		return nil
	}
	d := *f.Drill
	d.Name = fmt.Sprintf("%s-%d", f.Invariant, f.Seed)
	text, err := d.YAML()
	if err != nil {
		return err
	}
	head := fmt.Sprintf("# Found by rhumb drill fuzz --seed %d and minimized.\n# %s\n", f.Seed, f.Violation)
	if err := os.MkdirAll(h.Keep, 0o755); err != nil {
		return fmt.Errorf("create directory for failing drills: %w", err)
	}
	f.File = filepath.Join(h.Keep, d.Name+".yaml")
	if err := os.WriteFile(f.File, append([]byte(head), text...), 0o644); err != nil {
		return fmt.Errorf("save failing drill: %w", err)
	}
	return nil
}

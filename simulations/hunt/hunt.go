package hunt

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/simulations"
)

// Options say for how long, and where it is searched.
type Options struct {
	// For is how long new drills are begun, and Drills how many at most; 0 for no end.
	For    time.Duration
	Drills int
	// Seed draws the first drill, and those after it the others.
	Seed uint64
	// Workers is how many run side by side; as many as there are processors if 0.
	Workers int
	// Keep is a directory that drills which fail are written to, made small; empty for none.
	Keep string
	// Except are invariants that are not held, as what is known to fail.
	Except []Invariant
	// Progress, if not nil, is told after each drill. Calls don't overlap.
	Progress func(Report)

	plant plant
}

// Report is what a hunt has found.
type Report struct {
	Drills   int               `json:"drills"`
	Requests int               `json:"requests"` // in all of them
	Virtual  time.Duration     `json:"virtual"`  // how long they lasted, in their own time
	Took     time.Duration     `json:"took"`
	Failed   map[Invariant]int `json:"failed"`
	Found    []Found           `json:"found"`
}

// Found is a drill that breaks an invariant, made as small as it could be.
type Found struct {
	Violation
	Seed uint64 `json:"seed"`
	// File is where it was written to, empty if it was not.
	File  string             `json:"file,omitempty"`
	Drill *simulations.Drill `json:"-"`
}

// Line is how far a hunt is, on one line.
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

// Again holds drills that are there, as they are.
func Again(ctx context.Context, drills []*simulations.Drill) (Report, error) {
	began := time.Now()
	out := Report{Failed: map[Invariant]int{}}
	for _, d := range drills {
		result, violations, err := run(ctx, d, plant{})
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
	// twice is of how many drills one is run again, for the two to be compared.
	twice = 50
	// enough is how many drills of one invariant are made small. More say little new and
	// take long.
	enough = 3
	// shrinking is how long after its time a hunt makes small what it has found.
	shrinking = 2 * time.Minute
)

// hunter is one hunt.
type hunter struct {
	Options
	began time.Time

	mu   sync.Mutex
	next uint64
	out  Report
}

// Run hunts until its time is over or ctx ends, and reports what was found.
func Run(ctx context.Context, o Options) (Report, error) {
	h := &hunter{Options: o, began: time.Now(), next: o.Seed, out: Report{Failed: map[Invariant]int{}}}
	if o.For > 0 { // and some, for what is found at the end to be made small
		limited, cancel := context.WithTimeout(ctx, o.For+shrinking)
		defer cancel()
		ctx = limited
	}
	g, inner := errgroup.WithContext(ctx)
	for range cmp.Or(o.Workers, runtime.GOMAXPROCS(0)) {
		g.Go(func() error {
			for inner.Err() == nil {
				seed, ok := h.take()
				if !ok {
					return nil
				}
				if err := h.one(inner, seed); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := g.Wait()
	if ctx.Err() != nil {
		err = nil // what was found until then is what there is
	}
	slices.SortFunc(h.out.Found, func(a, b Found) int { return cmp.Compare(a.Seed, b.Seed) })
	h.out.Took = time.Since(h.began)
	return h.out, err
}

// take gives out the next seed, as long as there is time.
func (h *hunter) take() (uint64, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := h.next - h.Seed
	if h.For > 0 && time.Since(h.began) >= h.For || h.Drills > 0 && n >= uint64(h.Drills) {
		return 0, false
	}
	h.next++
	return h.next - 1, true
}

// one runs one drill, and makes it small if it fails.
func (h *hunter) one(ctx context.Context, seed uint64) error {
	d, err := Draw(seed)
	if err != nil {
		return err
	}
	result, violations, err := run(ctx, d, h.plant)
	if err != nil {
		return notOver(ctx, err)
	}
	if seed%twice == 0 {
		if differ, err := h.differs(ctx, d, result); err != nil {
			return notOver(ctx, err)
		} else if differ {
			violations = append(violations, Violation{Same, d.For, "two runs with the same seed gave different results"})
		}
	}
	for _, v := range violations {
		if slices.Contains(h.Except, v.Invariant) {
			continue
		}
		if err := h.found(ctx, d, v); err != nil {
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

// notOver is an error, but for that of a hunt that was ended.
func notOver(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	return nil
}

// differs runs a drill again.
func (h *hunter) differs(ctx context.Context, d *simulations.Drill, first *simulations.Result) (bool, error) {
	second, _, err := run(ctx, d, h.plant)
	if err != nil {
		return false, err
	}
	a, err := json.Marshal(first)
	if err != nil {
		return false, err
	}
	b, err := json.Marshal(second)
	return !bytes.Equal(a, b), err
}

// found makes a drill that fails small and keeps it.
func (h *hunter) found(ctx context.Context, d *simulations.Drill, v Violation) error {
	h.mu.Lock()
	h.out.Failed[v.Invariant]++
	n := h.out.Failed[v.Invariant]
	h.mu.Unlock()
	if n > enough {
		return nil
	}
	found := Found{Seed: d.Seed, Drill: d, Violation: v}
	if v.Invariant != Same {
		found.Drill, found.Violation = shrink(ctx, d, v, shrinks, func(smaller *simulations.Drill) (Violation, bool) {
			_, violations, err := run(ctx, smaller, h.plant)
			i := slices.IndexFunc(violations, func(x Violation) bool { return x.Invariant == v.Invariant })
			if err != nil || i < 0 {
				return Violation{}, false
			}
			return violations[i], true
		})
	}
	if err := h.keep(&found); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.out.Found = append(h.out.Found, found)
	return nil
}

// keep writes a drill to the directory.
func (h *hunter) keep(f *Found) error {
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

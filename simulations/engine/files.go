package engine

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/engine/trace"
)

// Files reads each trace and RTT matrix that drills name once, and shares it between runs. The zero
// value is ready to use. It is safe for concurrent use.
type Files struct {
	traces   fileCache[trace.Trace]
	matrices fileCache[network.Matrix]
}

// fileCache holds parsed files by path.
type fileCache[T any] struct {
	mu     sync.Mutex
	byPath map[string]*T
}

func (c *fileCache[T]) get(path string, read func(string) (*T, error)) (*T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if v := c.byPath[path]; v != nil {
		return v, nil
	}
	v, err := read(path)
	if err != nil {
		return nil, err
	}
	if c.byPath == nil {
		c.byPath = map[string]*T{}
	}
	c.byPath[path] = v
	return v, nil
}

// Run is like the function [Run], but uses the files that f has already read.
func (f *Files) Run(ctx context.Context, d *simulations.Drill, p Policy, progress func(time.Duration)) (*simulations.Result, error) {
	return f.watch(ctx, d, p, Observer{Second: func(w *World) {
		if progress != nil {
			progress(min(w.clock.Now(), d.For))
		}
	}})
}

// maxTraceRate is the highest rate, in requests per second, at which a trace is replayed unless the drill
// sets a rate. A higher rate is far more likely to mean that the trace's times were read in the wrong unit
// than that a real service was so busy.
const maxTraceRate = 100_000

// trace returns the trace of the drill's load i.
func (f *Files) trace(d *simulations.Drill, i int) (*trace.Trace, error) {
	l := &d.Load[i]
	t, err := f.traces.get(l.Trace, trace.Read)
	if err != nil {
		return nil, fmt.Errorf("load[%d].trace: %w", i, err)
	}
	if l.Rate == 0 && l.Fill == 0 && t.Every() < time.Second/maxTraceRate {
		return nil, fmt.Errorf("load[%d].trace: %s has over %d requests per second; check the unit of its times, or set rate or fill", i, l.Trace, maxTraceRate)
	}
	return t, nil
}

// matrix returns the drill's RTT matrix, which is empty if the drill names none.
func (f *Files) matrix(d *simulations.Drill) (*network.Matrix, error) {
	m, err := f.matrices.get(d.World.Network.Matrix, network.ReadMatrix)
	if err != nil {
		return nil, fmt.Errorf("world.network.matrix: %w", err)
	}
	return m, nil
}

// Check reads the files that a drill names. It returns warnings about anything in them that is
// suspicious or has no effect.
func (f *Files) Check(d *simulations.Drill) (warnings []string, err error) {
	for i, l := range d.Load {
		if l.Shape != "trace" {
			continue
		}
		t, err := f.trace(d, i)
		if err != nil {
			return nil, err
		}
		warnings = append(warnings, t.Warnings()...)
		if t.HasPrefixes() && (l.Shared.Prompts > 0 || l.Shared.Turns > 1) {
			warnings = append(warnings, fmt.Sprintf("drill %s: load[%d].shared is ignored, because %s has its own prefixes", d.Name, i, l.Trace))
		}
	}
	path := d.World.Network.Matrix
	if path == "" {
		return warnings, nil
	}
	m, err := f.matrix(d)
	if err != nil {
		return nil, err
	}
	warnings = append(warnings, m.Warnings()...)
	o, err := locations(d)
	if err == nil && !m.Covers(slices.Concat(o.Regions, o.Directors, o.Cells), o.Regions) {
		warnings = append(warnings, fmt.Sprintf("drill %s: %s has no RTT between the drill's locations, so all are estimated from distance", d.Name, path))
	}
	return warnings, err
}

// locations returns network options that hold only the locations of a drill's clients, regions and
// directors.
func locations(d *simulations.Drill) (o network.Options, _ error) {
	cells, err := cellsOf(d)
	if err != nil {
		return o, err
	}
	for _, c := range cells {
		o.Cells = append(o.Cells, network.Spot{At: c.Location, Known: c.Known})
	}
	for _, r := range d.World.Regions {
		at, err := places.Lookup(r.At)
		if err != nil {
			return o, err
		}
		o.Regions = append(o.Regions, network.Spot{At: at, Known: true, Code: r.At})
	}
	for _, spec := range d.World.Directors {
		at, err := d.Locate(spec.At)
		if err != nil {
			return o, err
		}
		if i := slices.IndexFunc(d.World.Regions, func(r simulations.Region) bool { return string(r.Name) == spec.At }); i >= 0 {
			spec.At = d.World.Regions[i].At
		}
		o.Directors = append(o.Directors, network.Spot{At: at, Known: true, Code: spec.At})
	}
	return o, nil
}

package journal

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// spot is where an entry is.
type spot struct {
	entry
	file *os.File
	from int64 // of its content
}

func (s spot) end() int64 { return s.from + int64(s.length) }

// entries are those of a file, up to where it is torn.
func entries(f *os.File) iter.Seq[spot] {
	return func(yield func(spot) bool) {
		info, err := f.Stat()
		if err != nil {
			return
		}
		head := make([]byte, headSize)
		for at := int64(len(magic)); at < info.Size(); {
			if _, err := f.ReadAt(head, at); err != nil {
				return
			}
			s := spot{headOf(head), f, at + headSize}
			if s.length > maxEntry || s.end() > info.Size() || s.kind != aPlan && s.kind != aBatch && s.kind != cellsTable || !yield(s) {
				return
			}
			at = s.end()
		}
	}
}

// content reads what an entry says.
func (s spot) content(into any) error {
	packed := make([]byte, s.length)
	if _, err := s.file.ReadAt(packed, s.from); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	if crc32.ChecksumIEEE(packed) != s.sum {
		return errors.New("journal: an entry is damaged")
	}
	// JSON of numbers packs to a tenth; what claims more than a hundred times is no journal's.
	text, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), 100*int64(len(packed))+1024))
	if err != nil {
		return fmt.Errorf("journal: an entry is damaged: %w", err)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("journal: decode entry: %w", err)
	}
	return nil
}

// reader is the files as they are.
type reader struct{ files []*os.File } // the older first

func openReader(path string) (*reader, error) {
	r := &reader{}
	for _, name := range []string{path + ".old", path} {
		f, err := os.Open(name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			r.close()
			return nil, fmt.Errorf("journal: %w", err)
		default:
			r.files = append(r.files, f)
		}
	}
	return r, nil
}

func (r *reader) close() {
	for _, f := range r.files {
		_ = f.Close() // only read
	}
}

// each are the entries of a kind, the newest first.
func (r *reader) each(k kind) iter.Seq[spot] {
	return func(yield func(spot) bool) {
		for _, f := range slices.Backward(r.files) {
			for _, s := range slices.Backward(slices.Collect(entries(f))) {
				if s.kind == k && !yield(s) {
					return
				}
			}
		}
	}
}

// decision gives the newest of an ID: a plan can be in force again.
func (r *reader) decision(id string) (Decision, error) {
	var damaged error
	for s := range r.each(aBatch) {
		var all []Decision
		if err := s.content(&all); err != nil {
			damaged = err // what is in the others can be found yet
			continue
		}
		for _, d := range slices.Backward(all) {
			if d.ID == id {
				return d, nil
			}
		}
	}
	return Decision{}, errors.Join(fmt.Errorf("decision %s: %w", id, ErrNone), damaged)
}

// plan gives the newest that is wanted.
func (r *reader) plan(want func(entry) bool) (Plan, error) {
	var found *spot
	for s := range r.each(aPlan) {
		if want(s.entry) {
			found = &s
			break
		}
	}
	if found == nil {
		return Plan{}, fmt.Errorf("look up plan: %w", ErrNone)
	}
	var text planText
	if err := found.content(&text); err != nil {
		return Plan{}, err
	}
	p := Plan{Made: found.at, Table: found.key, In: text.Inputs, Trips: text.Trips, Reaches: text.Reaches}
	p.In.Snapshot = regions.NewSnapshot(text.Snapshot)
	for s := range r.each(cellsTable) {
		if s.key == text.Cells {
			return p, s.content(&p.In.Cells)
		}
	}
	return Plan{}, fmt.Errorf("look up the plan's cells: %w", ErrNone)
}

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

	"github.com/rhumb-lb/rhumb/internal/core"
)

// entryRef locates an entry in a file.
type entryRef struct {
	entry
	file *os.File
	from int64 // offset of the content
}

func (s entryRef) end() int64 { return s.from + int64(s.length) }

// entries iterates over a file's entries up to the first incomplete or invalid one.
func entries(f *os.File) iter.Seq[entryRef] {
	return func(yield func(entryRef) bool) {
		info, err := f.Stat()
		if err != nil {
			return
		}
		head := make([]byte, headerSize)
		for at := int64(len(magic)); at < info.Size(); {
			if _, err := f.ReadAt(head, at); err != nil {
				return
			}
			s := entryRef{parseHeader(head), f, at + headerSize}
			if s.length > maxEntry || s.end() > info.Size() || s.kind != planEntry && s.kind != decisionsEntry && s.kind != cellsEntry || !yield(s) {
				return
			}
			at = s.end()
		}
	}
}

// content verifies and decodes the entry.
func (s entryRef) content(into any) error {
	packed := make([]byte, s.length)
	if _, err := s.file.ReadAt(packed, s.from); err != nil {
		return fmt.Errorf("read journal: %w", err)
	}
	if crc32.ChecksumIEEE(packed) != s.sum {
		return errors.New("journal: an entry is damaged")
	}
	// Real entries compress about tenfold. Limit expansion to a hundredfold.
	text, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), 100*int64(len(packed))+1024))
	if err != nil {
		return fmt.Errorf("journal: an entry is damaged: %w", err)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("journal: decode entry: %w", err)
	}
	return nil
}

// reader reads the journal files.
type reader struct{ files []*os.File } // oldest first

func openReader(path string) (*reader, error) {
	r := &reader{}
	for _, name := range []string{path + ".old", path} {
		f, err := os.Open(name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			r.close()
			return nil, fmt.Errorf("open journal: %w", err)
		default:
			r.files = append(r.files, f)
		}
	}
	return r, nil
}

func (r *reader) close() {
	for _, f := range r.files {
		_ = f.Close() // read-only
	}
}

// each iterates over the entries of a kind, newest first.
func (r *reader) each(k kind) iter.Seq[entryRef] {
	return func(yield func(entryRef) bool) {
		for _, f := range slices.Backward(r.files) {
			for _, s := range slices.Backward(slices.Collect(entries(f))) {
				if s.kind == k && !yield(s) {
					return
				}
			}
		}
	}
}

// decision returns the newest decision with an ID. IDs repeat when a table recurs.
func (r *reader) decision(id string) (Decision, error) {
	var damaged error
	for s := range r.each(decisionsEntry) {
		var all []Decision
		if err := s.content(&all); err != nil {
			damaged = err // keep searching the other batches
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

// plan returns the newest plan that matches want.
func (r *reader) plan(want func(entry) bool) (Plan, error) {
	var found *entryRef
	for s := range r.each(planEntry) {
		if want(s.entry) {
			found = &s
			break
		}
	}
	if found == nil {
		return Plan{}, fmt.Errorf("look up plan: %w", ErrNone)
	}
	var text storedPlan
	if err := found.content(&text); err != nil {
		return Plan{}, err
	}
	p := Plan{Made: found.at, Table: found.key, In: text.Inputs, Trips: text.Trips, Reaches: text.Reaches}
	p.In.Snapshot = core.NewSnapshot(text.Snapshot)
	for s := range r.each(cellsEntry) {
		if s.key == text.Cells {
			return p, s.content(&p.In.Cells)
		}
	}
	return Plan{}, fmt.Errorf("look up the plan's cells: %w", ErrNone)
}

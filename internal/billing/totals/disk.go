package totals

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const indexName = "index.json"

// ErrNewer means that a file has a format that this version cannot read.
var ErrNewer = errors.New("is from a newer version; upgrade, or move it away to rebuild the totals")

// savedIndex is the content of the index file. It does not list the sheets, so a backup may copy the files in any order.
type savedIndex struct {
	Format int `json:"format"`
	facts
	Runs      map[string]Run  `json:"runs"`
	Sightings map[string]span `json:"sightings,omitempty"`
}

func (x *savedIndex) valid() bool {
	for id, r := range x.Runs {
		if !validID().MatchString(id) || !r.valid() {
			return false
		}
	}
	hasValidExpiry := x.Expired == "" || x.Expired.valid()
	return x.Format == format && hasValidExpiry
}

// load adds the saved totals to the store, unless that has been done.
func (s *Store) load() error {
	s.mu.Lock()
	loaded := s.loaded
	s.mu.Unlock()
	if loaded {
		return nil
	}
	index, err := s.loadIndex()
	if err != nil {
		return err
	}
	sheets, damaged, err := s.loadHeaders()
	if err != nil {
		return err
	}
	s.update(func() {
		if index.Format != 0 {
			s.facts = index.facts
		} else if len(sheets) > 0 || damaged {
			s.History.Partial = true
		}
		if damaged {
			s.Rotated = 0 // the remaining records may repair it
		}
		for id, r := range index.Runs {
			s.learnLocked(id, r)
		}
		for agent, seen := range index.Sightings {
			s.sightings[agent] = s.sightings[agent].union(seen)
		}
		for _, sh := range sheets {
			if !s.putLocked(sh) && s.runs[sh.Run].sheets[sh.Period] == nil {
				s.obsolete = append(s.obsolete, sh.fileName())
			}
		}
		s.loaded = true
	})
	return nil
}

// loadIndex returns the saved index, which is zero if it is missing or damaged.
func (s *Store) loadIndex() (index savedIndex, err error) {
	path := filepath.Join(s.dir, indexName)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return index, nil
	} else if err != nil {
		return index, err
	}
	err = json.Unmarshal(text, &index)
	if index.Format > format {
		return index, fmt.Errorf("%s %w", s.dir, ErrNewer)
	}
	if err != nil || !index.valid() {
		s.setAside(path)
		return savedIndex{}, nil //nolint:nilerr // reports name the gap
	}
	return index, nil
}

// loadHeaders returns the saved sheets without their data, and whether it has left out a damaged one.
func (s *Store) loadHeaders() (sheets []*sheet, damaged bool, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".gz" {
			continue
		}
		path := filepath.Join(s.dir, e.Name())
		switch h, err := readHeader(path); {
		case isLost(err):
			s.setAside(path)
			damaged = true
		case err != nil:
			return nil, false, fmt.Errorf("%s: %w", path, err)
		case h.fileName() == e.Name():
			sheets = append(sheets, &sheet{header: h, saved: true})
		}
	}
	return sheets, damaged, nil
}

func readHeader(path string) (header, error) {
	const enough = 2 << 10
	f, err := os.Open(path)
	if err != nil {
		return header{}, err
	}
	defer func() { _ = f.Close() }()
	start, err := io.ReadAll(io.LimitReader(f, enough))
	if err != nil {
		return header{}, err
	}
	h, _, err := decodeHeader(bytes.NewReader(start))
	return h, err
}

func (s *Store) setAside(path string) {
	if !s.readOnly {
		_, _ = userfile.SetAside(path) // if it stays, it is found damaged again
	}
}

// isLost reports whether trying to read a sheet again is of no use.
func isLost(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) }

// read decodes a sheet, or the later version that has replaced its file. It forgets a sheet that is lost, so that
// reports name the gap and a director copies it again.
func (s *Store) read(sh *sheet, found visitor) (h header, data []byte, err error) {
	path := filepath.Join(s.dir, sh.fileName())
	s.mu.Lock()
	data = sh.data
	s.mu.Unlock()
	if data == nil {
		data, err = userfile.OnDisk(&s.reading, func() ([]byte, error) { return os.ReadFile(path) })
	}
	if err == nil {
		h, err = decode(data, found)
	}
	if err == nil && h.Weight < sh.Weight { // an older copy has replaced the file
		err = errDamaged
	}
	if err == nil {
		return h, data, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.runs[sh.Run]; isLost(err) && r != nil && r.sheets[sh.Period] == sh {
		delete(r.sheets, sh.Period)
		s.instance = newID()
	}
	return h, nil, fmt.Errorf("read %s: %w", path, err)
}

// Save writes what has changed, after loading the saved totals if need be. It stops waiting for a disk that hangs.
func (s *Store) Save() error {
	if err := s.settle(); err != nil || s.dir == "" {
		return err
	}
	return s.writing.Do(s.save)
}

// Close saves the store for the last time, so that another process can take over its directory.
func (s *Store) Close() error {
	err := s.Save()
	s.closed.Store(true)
	return cmp.Or(err, s.writing.Do(func() error { return nil })) // waits for a save that has begun meanwhile
}

func (s *Store) save() error {
	if s.closed.Load() {
		return nil
	}
	if err := s.load(); err != nil {
		return err
	}
	_, err := os.Stat(filepath.Join(s.dir, indexName))
	isGone := errors.Is(err, fs.ErrNotExist)

	s.mu.Lock()
	if !s.dirty && !isGone {
		s.mu.Unlock()
		return nil
	}
	s.dirty = false
	index := savedIndex{Format: format, facts: s.facts, Runs: map[string]Run{}, Sightings: s.sightings}
	for id, r := range s.runs {
		index.Runs[id] = r.Run
	}
	text, err := json.Marshal(index)
	inMemory := s.selectLocked(func(sh *sheet) bool { return sh.data != nil })
	for _, sh := range inMemory {
		sh.saved = sh.saved && !isGone
	}
	obsolete := s.obsolete
	s.mu.Unlock()

	if err == nil {
		err = s.write(inMemory, text, obsolete)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.dirty = true
		return err
	}
	s.obsolete = s.obsolete[len(obsolete):]
	return nil
}

// write saves sheets and then the index, and deletes files. Only the sheets that may still grow stay in memory.
func (s *Store) write(sheets []*sheet, index []byte, obsolete []string) error {
	if err := os.Mkdir(s.dir, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	yesterday := dayOf(s.now().AddDate(0, 0, -1))
	for _, sh := range sheets {
		if !sh.saved {
			if err := atomicfile.Save(filepath.Join(s.dir, sh.fileName()), sh.data, 0o640); err != nil {
				return err
			}
		}
		s.mu.Lock()
		sh.saved = true
		if sh.Run != s.own || sh.Period.lastDay() < yesterday {
			sh.data = nil
		}
		s.mu.Unlock()
	}
	if err := atomicfile.Save(filepath.Join(s.dir, indexName), index, 0o640); err != nil {
		return err
	}
	for _, name := range obsolete {
		_ = os.Remove(filepath.Join(s.dir, name)) // one that stays is found obsolete at the next start
	}
	return nil
}

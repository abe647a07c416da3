package peaks

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// Suffix turns the path of a director's state file into that of its book.
const Suffix = ".peaks"

const format = 1

// stored is the part of a book that survives a restart.
type stored struct {
	Format  int                             `json:"format"`
	Since   time.Time                       `json:"since"`
	Seconds map[int64]float64               `json:"seconds"` // recorded on the day that begins at a Unix time
	Models  map[core.ModelName]*modelRecord `json:"models"`
	Uses    requirements.History            `json:"uses,omitzero"`
}

// advance counts recorded time, and forgets what is too old.
func (s *stored) advance(now time.Time, recorded time.Duration) {
	if s.Format == 0 {
		*s = stored{format, now.UTC(), map[int64]float64{}, map[core.ModelName]*modelRecord{}, s.Uses}
	}
	today := now.Truncate(day)
	_, isBegun := s.Seconds[today.Unix()]
	s.Seconds[today.Unix()] += recorded.Seconds()
	if isBegun {
		return
	}
	oldest := today.Add(-keptFor)
	if s.Since.Before(oldest) {
		s.Since = oldest.UTC()
	}
	maps.DeleteFunc(s.Seconds, func(start int64, _ float64) bool { return start < oldest.Unix() })
	for name, m := range s.Models {
		m.Minutes = thin(now, slices.DeleteFunc(m.Minutes, func(p Peak) bool { return p.At.Before(oldest) }))
		maps.DeleteFunc(m.Pools, func(_ core.RegionID, p *poolRecord) bool { return p.Until.Before(oldest) })
		if len(m.Minutes) == 0 && now.Sub(m.Used) > day {
			delete(s.Models, name)
		}
	}
}

// Encode returns what [Book.Restore] reads.
func (b *Book) Encode() ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return json.Marshal(&b.kept)
}

// Restore replaces the book's records. On an error it changes nothing.
func (b *Book) Restore(data []byte) error {
	var s stored
	if err := json.Unmarshal(data, &s); err != nil {
		return err
	}
	if s.Format != format || s.Seconds == nil || s.Models == nil {
		return fmt.Errorf("not a complete file of format %d", format)
	}
	for name, m := range s.Models {
		if m == nil || m.Pools == nil || m.Shape.Unserved >= 1 || slices.Contains(slices.Collect(maps.Values(m.Pools)), nil) {
			return fmt.Errorf("the record of %q is damaged", name)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.kept = s
	return nil
}

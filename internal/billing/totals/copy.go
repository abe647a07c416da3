package totals

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// maxRuns bounds the runs of one region. A new pod adds two, and a restart one.
	maxRuns = 50_000
	// maxUnsaved bounds the bytes of the copied sheets that are only in memory.
	maxUnsaved = 256 << 20
)

var (
	errInvalid     = errors.New("its totals are invalid")
	errTooManyRuns = errors.New("its region's agents have restarted too often to keep all their totals")
	errUnsaved     = errors.New("this director has no room for more unsaved totals; check director.state_file and its disk")
)

// Source is a store to copy from.
type Source struct {
	// Agent and Region are set for an agent, which is trusted only with its own region.
	Agent, Region string
	// Get returns the result of the source's [Store.Get].
	Get func(target string) ([]byte, error)
}

// speaksFor reports whether the source may report on the agent with that name.
func (from *Source) speaksFor(agent string) bool {
	return from.Region == "" || strings.HasPrefix(agent, from.Region+"/")
}

// Cursor says how far a source has been copied. The zero value is the beginning.
type Cursor struct {
	Run      string // the agent's current run
	Finished bool   // that run has counted its last request

	// version applies only while neither store has restarted or lost a sheet.
	reader, source string
	version        uint64
}

// Copy fetches what a source has and the store lacks, and advances the cursor. After an error, the store keeps the sheets
// that it got, and reports name the others.
func (s *Store) Copy(from Source, at *Cursor) error {
	s.mu.Lock()
	if at.reader != s.instance { // the store has lost a sheet since the cursor was used
		at.reader, at.source = s.instance, ""
	}
	query := url.Values{"instance": {at.source}, "version": {strconv.FormatUint(at.version, 10)}, "since": {s.History.Since.Format(time.RFC3339Nano)}}
	s.mu.Unlock()
	body, err := from.Get(offerPath + "?" + query.Encode())
	if err != nil {
		return err
	}
	var o offer
	if json.Unmarshal(body, &o) != nil || o.Instance == "" {
		return errInvalid
	}
	wanted, err := s.admit(&from, &o)
	if err != nil {
		return err
	}
	err = s.fetch(&from, wanted)
	s.learnOffer(&from, &o)
	if err != nil {
		return err
	}
	at.Run, at.Finished = o.Own, o.Runs[o.Own].Ending == Finished
	at.source, at.version = o.Instance, o.Version
	return nil
}

// admit checks an offer, removes the runs that the source may not report on, and returns the sheets to fetch.
func (s *Store) admit(from *Source, o *offer) (wanted []sheetID, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	room := s.roomLocked(from.Region)
	for id, offered := range o.Runs {
		if !validID().MatchString(id) || !offered.valid() || len(offered.Weights) > maxPeriods {
			return nil, errInvalid
		}
		if from.Region != "" {
			offered.Region = from.Region
			room--
		}
		if !from.speaksFor(offered.Agent) { // from before the gateway joined this region
			offered.Agent = from.Agent
		}
		if s.runs[id] == nil && room < 0 {
			return nil, errTooManyRuns
		}
		s.learnLocked(id, Run{Agent: offered.Agent, Region: offered.Region})
		r := s.runs[id]
		if from.Region != "" && r.Region != from.Region {
			delete(o.Runs, id)
			continue
		}
		if len(r.Weights) > maxPeriods {
			return nil, errInvalid
		}
		for p := range offered.Weights {
			if s.keepsLocked(r, p) && offered.Sheets[p] > r.held(p) {
				wanted = append(wanted, sheetID{id, p})
			}
		}
	}
	return wanted, nil
}

// roomLocked returns the number of runs that a region may still add.
func (s *Store) roomLocked(region string) int {
	room := maxRuns
	for _, r := range s.runs {
		if r.Region == region {
			room--
		}
	}
	return room
}

func (s *Store) fetch(from *Source, wanted []sheetID) error {
	for _, id := range wanted {
		data, err := from.Get(sheetPath + "?run=" + id.run + "&period=" + string(id.period))
		if err != nil {
			return err
		}
		h, err := decode(data, skipRow)
		if err != nil {
			return fmt.Errorf("its sheet for %s: %w", id.period, err)
		}
		if h.Run != id.run || h.Period != id.period {
			return errInvalid
		}
		if err := s.putCopy(&sheet{header: h, data: data}); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) putCopy(sh *sheet) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	unsaved := 0
	for _, other := range s.selectLocked(func(other *sheet) bool { return !other.saved }) {
		unsaved += len(other.data)
	}
	if unsaved > maxUnsaved && !s.readOnly {
		return errUnsaved
	}
	s.putLocked(sh)
	return nil
}

// learnOffer merges an admitted offer into the index.
func (s *Store) learnOffer(from *Source, o *offer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, offered := range o.Runs {
		s.learnLocked(id, offered.Run)
	}
	for agent, seen := range o.Sightings {
		if from.speaksFor(agent) && len(agent) <= maxName && len(s.sightings) < maxRuns {
			s.sightings[agent] = s.sightings[agent].union(seen)
		}
	}
	if from.Region == "" {
		s.extendHistoryLocked(o.History)
		if o.Expired.valid() {
			s.Expired = max(s.Expired, o.Expired)
		}
	} else if !s.History.Partial && !o.Collected.IsZero() && o.Collected.Before(s.History.Since) {
		s.History.Partial = true
		s.dirty = true
	}
}

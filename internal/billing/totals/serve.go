package totals

import (
	"encoding/json"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// The paths at which members serve their stores to directors.
const (
	Prefix    = "/totals/"
	offerPath = Prefix + "offer"
	sheetPath = Prefix + "sheet"
	// ReceiptPath gets a POST from a director that has saved an agent's final count.
	ReceiptPath = Prefix + "receipt"
)

// offer lists the runs that have changed since an earlier offer.
type offer struct {
	Instance  string                `json:"instance"`
	Version   uint64                `json:"version"`
	Own       string                `json:"own,omitempty"`
	History   history               `json:"history"`
	Expired   period                `json:"expired,omitempty"`
	Collected time.Time             `json:"collected,omitzero"`
	Runs      map[string]offeredRun `json:"runs"`
	Sightings map[string]span       `json:"sightings,omitempty"`
}

type offeredRun struct {
	Run
	Sheets map[period]int64 `json:"sheets,omitempty"` // the weights of those that can be fetched
}

// ServeHTTP serves the paths under [Prefix].
func (s *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := s.Get(r.URL.RequestURI())
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write(body) // the reader detects a truncated response
}

// Get returns the response to a request for a path and query.
func (s *Store) Get(target string) ([]byte, error) {
	u, err := url.Parse(target)
	if err != nil {
		return nil, err
	}
	v := u.Query()
	if u.Path == sheetPath {
		sh := s.find(v.Get("run"), period(v.Get("period")))
		if sh == nil {
			return nil, fs.ErrNotExist
		}
		_, data, err := s.read(sh, skipRow)
		return data, err
	}
	if err := s.settle(); err != nil {
		return nil, err
	}
	if u.Path != offerPath {
		return nil, fs.ErrNotExist
	}
	version, _ := strconv.ParseUint(v.Get("version"), 10, 64) // an invalid version gets everything
	since, _ := time.Parse(time.RFC3339Nano, v.Get("since"))
	return json.Marshal(s.offer(v.Get("instance"), version, since))
}

// offer returns the changes after a version, for a reader that has collected since the given time.
func (s *Store) offer(instance string, after uint64, since time.Time) offer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if isEarliest := s.Collected.IsZero() || since.Before(s.Collected); isEarliest && !since.IsZero() && s.own != "" {
		s.Collected = since
		s.dirty = true
	}
	o := offer{
		Instance: s.instance, Version: s.version, Own: s.own, History: s.History, Expired: s.Expired, Collected: s.Collected,
		Runs: map[string]offeredRun{}, Sightings: maps.Clone(s.sightings),
	}
	for id, r := range s.runs {
		if instance == s.instance && r.version <= after && id != s.own {
			continue
		}
		offered := offeredRun{r.Run, map[period]int64{}}
		offered.Weights = maps.Clone(r.Weights)
		if !r.Rebuilt {
			for p, sh := range r.sheets {
				offered.Sheets[p] = sh.Weight
			}
		}
		o.Runs[id] = offered
	}
	return o
}

// IsCollected reports whether a director that sends receipts has ever read the store.
func (s *Store) IsCollected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.Collected.IsZero()
}

package roster

import (
	"bytes"
	"cmp"
	"compress/flate"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

const (
	// MaxNames is the maximum number of models and LoRA adapters in one region.
	MaxNames = 8192
	// MaxBytes is the maximum size of an encoded roster. Names that share no text take about 25 bytes each.
	MaxBytes = 512 << 10

	// maxFollowers leaves room for an alias of each name.
	maxFollowers = 2*MaxNames + 256
	maxText      = 8 << 20 // bytes of JSON
	maxName      = 255
)

// Follower is a name that shares the status of another.
type Follower struct {
	Name core.ModelName `json:"name"`
	Host string         `json:"host,omitempty"` // configured DNS label
	// Fingerprint is unset for an adapter, which has that of its base model.
	Fingerprint core.Fingerprint `json:"fingerprint,omitzero"`
}

// Group holds followers of one leader.
type Group struct {
	Leader core.ModelName `json:"leader"`
	// Adapters is set if the followers use the leader's slots. Otherwise they are idle models in the leader's condition.
	Adapters  bool       `json:"adapters,omitempty"`
	Followers []Follower `json:"followers"`
	// Listing is set in one group, which has no followers.
	Listing *listing.Listing `json:"listing,omitempty"`
}

// Roster lists an agent's followers. It is immutable.
type Roster struct {
	ID      core.RosterID
	Encoded []byte // the groups as JSON, compressed with DEFLATE
	Groups  []Group
}

// New encodes a roster. It takes ownership of groups.
func New(groups []Group) (*Roster, error) {
	if err := check(groups); err != nil {
		return nil, err
	}
	text, _ := json.Marshal(groups) // plain data always marshals
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.DefaultCompression) // the level is valid
	_, _ = w.Write(text)                                       // a buffer cannot fail
	_ = w.Close()
	if packed.Len() > MaxBytes || len(text) > maxText {
		return nil, fmt.Errorf("the names take %d bytes when compressed, at most %d allowed", packed.Len(), MaxBytes)
	}
	return &Roster{ID: IDOf(packed.Bytes()), Encoded: packed.Bytes(), Groups: groups}, nil
}

// IDOf returns the ID of an encoded roster.
func IDOf(encoded []byte) (id core.RosterID) {
	sum := sha256.Sum256(encoded)
	copy(id[:], sum[:])
	return id
}

// Decode reads and validates a roster. It takes ownership of encoded.
func Decode(encoded []byte) (*Roster, error) {
	if len(encoded) > MaxBytes {
		return nil, fmt.Errorf("decode roster: %d bytes, at most %d allowed", len(encoded), MaxBytes)
	}
	text, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(encoded)), maxText))
	if err != nil {
		return nil, fmt.Errorf("decode roster: %w", err)
	}
	var groups []Group
	if err := json.Unmarshal(text, &groups); err != nil {
		return nil, fmt.Errorf("decode roster: %w", err)
	}
	if err := check(groups); err != nil {
		return nil, fmt.Errorf("decode roster: %w", err)
	}
	return &Roster{ID: IDOf(encoded), Encoded: encoded, Groups: groups}, nil
}

func check(groups []Group) error {
	count := 0
	for _, g := range groups {
		if err := cmp.Or(checkName(g.Leader), checkListing(g.Listing)); err != nil {
			return err
		}
		if count += len(g.Followers); count > maxFollowers {
			return fmt.Errorf("more than %d names", maxFollowers)
		}
		for _, f := range g.Followers {
			if err := checkName(f.Name); err != nil {
				return err
			}
			if f.Host != "" && core.RegionID(f.Host).Validate() != nil {
				return fmt.Errorf("model %q: host %q is not a lower-case DNS label", f.Name, f.Host)
			}
		}
	}
	return nil
}

func checkName(name core.ModelName) error {
	if name == "" || len(name) > maxName {
		return fmt.Errorf("model name of %d bytes, want 1 to %d", len(name), maxName)
	}
	if strings.ContainsFunc(string(name), unicode.IsControl) {
		return fmt.Errorf("model name %q contains a control character", name)
	}
	return nil
}

package totals

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// The rows of a sheet are grouped by lot, and a list of those sections follows them. The list is compressed, and is in the Extra
// fields of further, empty gzip members.

// section describes consecutive rows. In the sheet of a day, its lot has no days.
type section struct {
	usage.Lot
	Rows int `json:"rows"`
	// Users has the user of each row, or is empty if none has one.
	Users []string `json:"users,omitempty"`
}

// appendSections appends the list to a sheet.
func appendSections(data []byte, sections []section) []byte {
	list, _ := json.Marshal(sections) // has only plain values
	out := bytes.NewBuffer(data)
	for part := range slices.Chunk(compress(list), math.MaxUint16) {
		w, _ := gzip.NewWriterLevel(out, gzip.NoCompression) // the level is valid, and writing to memory does not fail
		w.Extra = part
		_ = w.Close()
	}
	return bytes.Clone(out.Bytes())
}

// readSections returns the list from what follows a sheet's rows.
func readSections(h *header, rest *bytes.Reader) (sections []section, err error) {
	if !h.HasSections && rest.Len() == 0 {
		return []section{{Rows: math.MaxInt}}, nil
	}
	var packed []byte
	var member gzip.Reader
	for rest.Len() > 0 {
		if member.Reset(rest) != nil {
			return nil, errDamaged
		}
		member.Multistream(false)
		packed = append(packed, member.Extra...)
		if _, err := io.CopyN(io.Discard, &member, 1); !errors.Is(err, io.EOF) {
			return nil, errDamaged
		}
	}
	if member.Reset(bytes.NewReader(packed)) != nil {
		return nil, errDamaged
	}
	list, err := io.ReadAll(io.LimitReader(&member, MaxSheet))
	if err != nil || json.Unmarshal(list, &sections) != nil {
		return nil, errDamaged
	}
	return sections, nil
}

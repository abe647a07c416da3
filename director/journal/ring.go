package journal

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// magic starts each journal file and guards against overwriting unrelated files.
const magic = "rhumb-journal 1\n"

// A journal consists of the files path and path+".old". When path reaches half the size limit, it
// replaces the old file. Each file is a sequence of entries: a header followed by compressed JSON.
// An incomplete or invalid tail is moved to another file on open.

// kind is an entry's type tag.
type kind byte

const (
	planEntry      kind = 'P' // keyed by table hash
	decisionsEntry kind = 'D' // decisions
	cellsEntry     kind = 'C' // cells used by the following plans, keyed by their hash
)

// entry is an entry header: kind, key, Unix nanoseconds, content length and CRC-32.
type entry struct {
	kind   kind
	key    uint64
	at     time.Time
	length uint32
	sum    uint32
}

const (
	headerSize = 1 + 8 + 8 + 4 + 4
	// maxEntry limits the size of an entry. It is far above the roughly 200 KB of a plan with a
	// hundred regions and thousands of cells.
	maxEntry = 64 << 20
)

func (e entry) append(b []byte) []byte {
	b = append(b, byte(e.kind))
	b = binary.LittleEndian.AppendUint64(b, e.key)
	b = binary.LittleEndian.AppendUint64(b, uint64(e.at.UnixNano()))
	b = binary.LittleEndian.AppendUint32(b, e.length)
	return binary.LittleEndian.AppendUint32(b, e.sum)
}

func parseHeader(b []byte) entry {
	le := binary.LittleEndian
	return entry{kind(b[0]), le.Uint64(b[1:]), time.Unix(0, int64(le.Uint64(b[9:]))), le.Uint32(b[17:]), le.Uint32(b[21:])}
}

// ring writes and rotates the journal files.
type ring struct {
	path  string
	most  int64
	log   *slog.Logger
	file  *os.File
	size  int64
	cells uint64 // hash of the last cell table in the file
	last  *Plan  // current plan
}

// openRing opens or creates the file at path. It sets damaged contents aside.
func openRing(path string, most int64, log *slog.Logger) (*ring, error) {
	f, size, err := openForAppend(path, log)
	if errors.Is(err, errDamaged) {
		var kept string
		if kept, err = userfile.SetAside(path); err != nil {
			return nil, err
		}
		log.Warn("the decision journal is damaged; starting a new one", "file", path, "kept_as", kept)
		f, size, err = openForAppend(path, log)
	}
	if err != nil {
		return nil, err
	}
	return &ring{path: path, most: most, log: log, file: f, size: size}, nil
}

// openForAppend returns the file at path, cut after its last intact entry, and its size.
func openForAppend(path string, log *slog.Logger) (*os.File, int64, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, 0, err
	}
	intact, err := writeMagic(f)
	if err == nil {
		for e := range entries(f) {
			intact = e.end()
		}
		err = cutTail(f, intact, log)
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, intact, nil
}

// writeMagic writes or completes the file's magic string and returns its length. It fails if the file starts with
// anything else.
func writeMagic(f *os.File) (int64, error) {
	if err := checkMagic(f); err != nil {
		return 0, err
	}
	_, err := f.WriteAt([]byte(magic), 0)
	return int64(len(magic)), err
}

func (r *ring) close() error { return r.file.Close() }

// add appends an entry.
func (r *ring) add(k kind, key uint64, at time.Time, v any) error {
	var text bytes.Buffer
	z, err := flate.NewWriter(&text, flate.DefaultCompression)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(z).Encode(v), z.Close()); err != nil {
		return err
	}
	e := entry{k, key, at, uint32(text.Len()), crc32.ChecksumIEEE(text.Bytes())}
	n, err := r.file.WriteAt(append(e.append(nil), text.Bytes()...), r.size)
	if err != nil { // a partial entry would hide all later ones
		return errors.Join(err, r.file.Truncate(r.size))
	}
	r.size += int64(n)
	return nil
}

// rotateIfFull starts a new file when the current one reaches half the size limit.
func (r *ring) rotateIfFull() error {
	if r.size < r.most/2 {
		return nil
	}
	if err := os.Rename(r.path, r.path+".old"); err != nil && !errors.Is(err, fs.ErrNotExist) { // a failed rotation may have renamed it already
		return err
	}
	f, size, err := openForAppend(r.path, r.log)
	if err != nil {
		return err
	}
	old := r.file
	r.file, r.size, r.cells = f, size, 0
	if err := old.Close(); err != nil || r.last == nil {
		return err
	}
	return r.plan(r.last) // later decisions refer to this plan
}

// storedPlan is the stored form of a plan. Its fields shadow the inputs that need another encoding.
type storedPlan struct {
	director.Inputs

	Latency  *struct{}     `json:"Latency,omitempty"`
	Snapshot []core.Report `json:"Snapshot"`
	Cells    uint64        `json:"Cells"` // hash of the cell table
	Trips    []core.Trip   `json:"Trips"`
	Reaches  []core.Reach  `json:"Reaches"`
}

func (r *ring) plan(p *Plan) error {
	if err := r.rotateIfFull(); err != nil {
		return err
	}
	cells, err := json.Marshal(p.In.Cells)
	if err != nil {
		return err
	}
	sum := xxhash.Sum64(cells)
	if sum != r.cells {
		if err := r.add(cellsEntry, sum, p.Made, json.RawMessage(cells)); err != nil {
			return err
		}
		r.cells = sum
	}
	r.last = p
	return r.add(planEntry, p.Table, p.Made, storedPlan{Inputs: p.In, Snapshot: p.In.Snapshot.Reports, Cells: sum, Trips: p.Trips, Reaches: p.Reaches})
}

func (r *ring) decisions(all []Decision) error {
	if err := r.rotateIfFull(); err != nil {
		return err
	}
	return r.add(decisionsEntry, 0, all[0].At, all)
}

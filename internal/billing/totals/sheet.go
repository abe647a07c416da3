package totals

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

const (
	// format is incremented when an older version could misread a sheet or the index.
	format = 1
	// maxRows and maxText bound the rows of a sheet and the bytes of their names. Further keys are counted under otherKey.
	maxRows  = 500_000
	maxText  = 64 << 20
	otherKey = "_other"
	// MaxSheet bounds the bytes of a sheet, compressed or not.
	MaxSheet = 128 << 20
)

var errDamaged = errors.New("it is damaged")

// header is the first line of a sheet, in JSON. Each row follows as four strings, preceded by their lengths, and seven
// counts. Lengths and counts are unsigned varints. The whole is compressed with gzip, whose checksum detects damage.
type header struct {
	Format int    `json:"format"`
	Run    string `json:"run"`
	Period period `json:"period"`
	// Weight is the sum of all requests and tokens. It orders the copies of a sheet.
	Weight int64 `json:"weight"`
	// Through is the sequence number of the last record that the sheet includes.
	Through int64 `json:"through,omitempty"`
	// HasSections is false if no row has a lot or a user; see sections.go.
	HasSections bool `json:"has_sections,omitempty"`
}

func (h *header) fileName() string { return string(h.Period) + "." + h.Run + ".gz" }

// sheet is one version of a run's totals for one period. The store's lock guards data and saved.
type sheet struct {
	header
	version uint64 // the store's version when it got the sheet
	data    []byte // nil if it is only on disk
	saved   bool
}

// plus returns the sum of two counts, or the largest count if the sum is larger.
func plus(a, b int64) int64 { return a + min(b, math.MaxInt64-a) }

// Weight returns the sum of a row's requests and tokens.
func Weight(r usage.Row) int64 { return plus(r.Requests, plus(r.Input, r.Output)) }

type (
	names  [5]string // team, key, model, region and user
	counts [7]int64
)

// Positions in names. The user is stored in the row's section.
const keyAt, userAt = 1, 4

func split(r usage.Row) (names, counts) {
	return names{r.Team, r.Key, r.Model, r.Region, r.User}, counts{r.Requests, r.Input, r.Cached, r.Output, r.Estimated, r.Hosted, int64(r.Cost)}
}

func join(n names, c counts) usage.Row {
	return usage.Row{
		Team: n[0], Key: n[1], Model: n[2], Region: n[3], User: n[userAt],
		Requests: c[0], Input: c[1], Cached: c[2], Output: c[3], Estimated: c[4], Hosted: c[5], Cost: usage.Money(c[6]),
	}
}

// table holds the rows of a sheet while they change. The zero value is empty.
type table struct {
	lots       map[usage.Lot]map[names]*counts
	rows, text int // without those of named users
	users      userRows
	through    int64
}

// add adds r's counts to the lot's row with r's names.
func (t *table) add(r usage.Row, lot *usage.Lot) {
	n, c := split(r)
	rows := t.rowsOf(*lot)
	row := rows[n]
	if row == nil && n.hasNamedUser() && !t.users.hasRoom(r.Key) {
		n[userAt] = usage.OtherUsers
		row = rows[n]
	}
	if isFull := t.rows >= maxRows || t.text >= maxText; row == nil && isFull && !n.hasNamedUser() {
		n[keyAt], n[userAt] = otherKey, ""
		row = rows[n]
	}
	if row == nil {
		row = t.insert(rows, n)
	}
	for i := range row {
		row[i] = plus(row[i], max(0, c[i]))
	}
}

func (t *table) rowsOf(lot usage.Lot) map[names]*counts {
	if t.lots == nil {
		t.lots = map[usage.Lot]map[names]*counts{}
	}
	rows := t.lots[lot]
	if rows == nil {
		rows = map[names]*counts{}
		lot.Sought = strings.Clone(lot.Sought) // as in insert
		t.lots[lot] = rows
	}
	return rows
}

func (t *table) insert(rows map[names]*counts, n names) *counts {
	text := 0
	for i := range n {
		n[i] = strings.Clone(n[i]) // it may be part of a request's head or of a whole sheet
		text += len(n[i])
	}
	row := new(counts)
	rows[n] = row
	if n.hasNamedUser() {
		t.users.add(n[keyAt], text)
	} else {
		t.rows++
		t.text += text
	}
	return row
}

// visitor is called for rows. It must not change their lot.
type visitor func(usage.Row, *usage.Lot)

func skipRow(usage.Row, *usage.Lot) {}

func (t *table) each(visit visitor) {
	for lot, rows := range t.lots {
		for n, c := range rows {
			visit(join(n, *c), &lot)
		}
	}
}

func (t *table) addTable(u *table) {
	u.each(t.add)
	t.through = max(t.through, u.through)
}

func (t *table) weight() (sum int64) {
	t.each(func(row usage.Row, _ *usage.Lot) { sum = plus(sum, Weight(row)) })
	return sum
}

func (t *table) encode(run string, p period) *sheet {
	h := header{Format: format, Run: run, Period: p, Weight: t.weight(), Through: t.through}
	var plain []byte
	var sections []section
	for lot, rows := range t.lots {
		s := section{Lot: lot}
		for n, c := range rows {
			if n[userAt] != "" {
				if s.Users == nil {
					s.Users = make([]string, len(rows))
				}
				s.Users[s.Rows] = n[userAt]
			}
			s.Rows++
			for _, name := range n[:userAt] {
				plain = append(binary.AppendUvarint(plain, uint64(len(name))), name...)
			}
			for _, count := range c {
				plain = binary.AppendUvarint(plain, uint64(count))
			}
		}
		sections = append(sections, s)
		h.HasSections = h.HasSections || lot != usage.Lot{} || s.Users != nil
	}
	line, _ := json.Marshal(h) // has only plain values
	data := compress(append(line, '\n'), plain)
	if h.HasSections {
		data = appendSections(data, sections)
	}
	return &sheet{header: h, data: data}
}

func compress(parts ...[]byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // the level is valid, and writing to memory does not fail
	for _, part := range parts {
		_, _ = w.Write(part)
	}
	_ = w.Close()
	return bytes.Clone(out.Bytes())
}

// decodeHeader returns the header of a sheet, and a reader of its rows.
func decodeHeader(data *bytes.Reader) (h header, rows io.Reader, err error) {
	plain, err := gzip.NewReader(data)
	if err != nil {
		return h, nil, errDamaged
	}
	plain.Multistream(false)
	in := bufio.NewReader(plain)
	line, err := in.ReadSlice('\n')
	if err != nil || json.Unmarshal(line, &h) != nil {
		return h, nil, errDamaged
	}
	if h.Format > format {
		return h, nil, fmt.Errorf("a sheet %w", ErrNewer)
	}
	if h.Format != format || !validID().MatchString(h.Run) || !h.Period.valid() || h.Weight < 0 {
		return h, nil, errDamaged
	}
	return h, in, nil
}

// decode calls found for each row of a sheet, after verifying the checksum. The rows have no day.
func decode(data []byte, found visitor) (header, error) {
	in := bytes.NewReader(data)
	h, rows, err := decodeHeader(in)
	if err != nil {
		return h, err
	}
	plain, err := io.ReadAll(io.LimitReader(rows, MaxSheet))
	if err != nil || len(plain) == MaxSheet {
		return h, errDamaged
	}
	sections, err := readSections(&h, in)
	if err != nil {
		return h, err
	}
	return h, decodeRows(plain, sections, h.Weight, found)
}

func decodeRows(plain []byte, sections []section, wantWeight int64, found visitor) error {
	text := string(plain)
	var weight int64
	for at := 0; at < len(plain); {
		if len(sections) == 0 {
			return errDamaged
		}
		var n names
		var c counts
		if users := sections[0].Users; len(users) > 0 {
			n[userAt], sections[0].Users = users[0], users[1:]
		}
		for i := range userAt {
			length, size := binary.Uvarint(plain[at:])
			if size <= 0 || length > uint64(len(plain)-at-size) {
				return errDamaged
			}
			n[i] = text[at+size:][:length]
			at += size + int(length)
		}
		for i := range c {
			count, size := binary.Uvarint(plain[at:])
			if size <= 0 || count > math.MaxInt64 {
				return errDamaged
			}
			c[i] = int64(count)
			at += size
		}
		row := join(n, c)
		weight = plus(weight, Weight(row))
		found(row, &sections[0].Lot)
		sections[0].Rows--
		if sections[0].Rows == 0 {
			sections = sections[1:]
		}
	}
	if weight != wantWeight {
		return errDamaged
	}
	return nil
}

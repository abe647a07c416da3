package conversations

import (
	"encoding/binary"
	"errors"
	"time"
)

// An agent sends its peers a message for each change of an own turn. A report is a series of such messages. Each message
// holds the turn's whole record, so a later message makes up for a lost one.

const (
	// An agent sends a turn that has not ended again every repeatEvery, without its blocks. A peer forgets such a turn if
	// it receives no message about it for peerSilence.
	repeatEvery = 4 * time.Second
	peerSilence = 14 * time.Second

	// reportBytes limits the size of a report, in which an agent sends its changed turns to its peers. Once a report has
	// this many bytes, the remaining turns wait for the next report.
	reportBytes = 24 << 10
)

// header begins the message in which an agent describes one turn to its peers. It is followed by as many four-byte block
// hashes as the field Blocks says. All numbers are little-endian.
type header struct {
	Model     Name
	Record    record
	AgeMillis uint32
	Blocks    uint8
}

var errMalformed = errors.New("malformed report of conversations")

// isDue reports whether t is an own turn that must be sent to the peers, because it has changed or is due to be repeated.
func (t *Turn) isDue(now time.Time) bool {
	if !t.own {
		return false
	}
	mustRepeat := !t.hasEnded() && now.Sub(t.synced) >= repeatEvery
	return t.synced.IsZero() || mustRepeat
}

// HasNews reports whether any turn may be due to be sent to the peers, so that the caller should call [Ledger.AppendReport].
func (l *Ledger) HasNews() bool { return l.changed }

// AppendReport appends a message to report for each own turn that is due to be sent to the region's other agents, and
// returns the extended report. model identifies this ledger's model to the receivers.
func (l *Ledger) AppendReport(report []byte, now time.Time, model Name) []byte {
	if !l.changed {
		return report
	}
	for _, t := range l.turns {
		if !t.isDue(now) {
			continue
		}
		if len(report) >= reportBytes {
			return report
		}
		var blocks []uint32
		if t.synced.IsZero() {
			blocks = t.blocks
		}
		t.synced = now
		report = t.appendMessage(report, now, model, blocks)
	}
	l.changed = false
	return report
}

func (t *Turn) appendMessage(report []byte, now time.Time, model Name, blocks []uint32) []byte {
	age := uint32(max(0, now.Sub(t.since).Milliseconds()))
	// Values of a fixed size always encode.
	report, _ = binary.Append(report, binary.LittleEndian, header{model, t.record, age, uint8(len(blocks))})
	report, _ = binary.Append(report, binary.LittleEndian, blocks)
	return report
}

// Merge adds or updates the turns in report, which another agent has made with [Ledger.AppendReport] or
// [Ledger.AppendSnapshot], in this agent's ledgers. It returns an error if the report is malformed. ledgerOf returns the
// ledger of a model, or nil if the model is unknown, in which case the model's turns are skipped.
func Merge(now time.Time, report []byte, ledgerOf func(model Name) *Ledger) error {
	for len(report) > 0 {
		var h header
		headerBytes, err := binary.Decode(report, binary.LittleEndian, &h)
		if err != nil || h.Record.Phase > away || h.Record.Tokens != clampTokens(int64(h.Record.Tokens)) {
			return errMalformed
		}
		blocks := make([]uint32, h.Blocks)
		blockBytes, err := binary.Decode(report[headerBytes:], binary.LittleEndian, blocks)
		if err != nil {
			return errMalformed
		}
		report = report[headerBytes+blockBytes:]
		if l := ledgerOf(h.Model); l != nil {
			l.merge(now, &h, blocks)
		}
	}
	return nil
}

func (l *Ledger) merge(now time.Time, h *header, blocks []uint32) {
	t := l.byID[h.Record.ID]
	isNews := t == nil || t.Phase != h.Record.Phase
	switch {
	case t == nil && len(blocks) < 2:
		return
	case t == nil:
		t = &Turn{record: h.Record, blocks: blocks}
		l.insert(t, l.lastTurn(blocks))
	case t.own, h.Record.Phase < t.Phase:
		return
	case t.Tokens != h.Record.Tokens:
		t.countIn(unions{})
	}
	t.record = h.Record
	t.since = now.Add(-time.Duration(h.AgeMillis) * time.Millisecond)
	t.synced = now
	l.recount(now, t)
	if isNews {
		l.meter(t)
	}
}

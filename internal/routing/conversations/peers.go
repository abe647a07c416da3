package conversations

import (
	"encoding/binary"
	"errors"
	"time"
)

// An agent sends its peers each change of its own turns. A message holds all of a turn, so a later one makes up for a lost one.

const (
	// A turn that has not ended is repeated, without its blocks, every repeatEvery. Peers forget it after peerSilence.
	repeatEvery = 4 * time.Second
	peerSilence = 14 * time.Second

	// reportBytes is the size from which a report leaves further turns to the next report.
	reportBytes = 24 << 10
)

// header begins a message. So many hashes of four bytes follow. All numbers are little-endian.
type header struct {
	Model     Name
	Record    record
	AgeMillis uint32
	Blocks    uint8
}

var errMalformed = errors.New("malformed report of conversations")

// isDue reports whether the turn must be sent to the peers.
func (t *Turn) isDue(now time.Time) bool {
	if !t.own {
		return false
	}
	mustRepeat := !t.hasEnded() && now.Sub(t.synced) >= repeatEvery
	return t.synced.IsZero() || mustRepeat
}

// HasNews reports whether [Ledger.AppendReport] may have anything to add.
func (l *Ledger) HasNews() bool { return l.changed }

// AppendReport adds the turns that are due to a report for the region's other agents.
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

// Merge applies another agent's report. ledgerOf returns nil for an unknown model.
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

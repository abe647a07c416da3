package conversations

import "time"

// AppendSnapshot appends every turn in the ledger to report, so that a process that replaces this one can load them with
// [Merge]. It marks no turn as sent, so [Ledger.AppendReport] still sends the peers the turns that are due.
func (l *Ledger) AppendSnapshot(report []byte, now time.Time, model Name) []byte {
	for _, t := range l.turns {
		if !t.gone {
			report = t.appendMessage(report, now, model, t.blocks)
		}
	}
	return report
}

package conversations

import "time"

// AppendSnapshot adds every turn to a report for [Merge] in a process that replaces this one. The turns that are due for
// [Ledger.AppendReport] stay due.
func (l *Ledger) AppendSnapshot(report []byte, now time.Time, model Name) []byte {
	for _, t := range l.turns {
		if !t.gone {
			report = t.appendMessage(report, now, model, t.blocks)
		}
	}
	return report
}

package quota

import (
	"testing"
	"time"
)

// pair is two ledgers that exchange their messages at once.
type pair struct {
	now     time.Time
	ledgers [2]*Ledger
	isCut   bool
	sent    int
}

func (p *pair) deliver(from int, m *Message) {
	if m == nil {
		return
	}
	p.sent++
	if to := p.ledgers[1-from]; to != nil && !p.isCut {
		reply, _ := to.Receive(p.now, string(rune('a'+from)), m)
		p.deliver(1-from, reply)
	}
}

func (p *pair) run(d time.Duration) {
	for range d / Tick {
		p.now = p.now.Add(Tick)
		for i, l := range p.ledgers {
			if l == nil || !l.Due(p.now) {
				continue
			}
			for _, m := range l.Report(p.now) {
				p.deliver(i, &m)
			}
		}
	}
}

func TestIdleLedgersAreQuietButQuickToAnswer(t *testing.T) {
	p := &pair{now: time.Date(2030, 1, 10, 12, 0, 0, 0, time.UTC)}
	expect := func(i int, want int64) {
		t.Helper()
		if got, _ := p.ledgers[i].Balance(p.now, "alice"); got != want {
			t.Errorf("ledger %d has %d, want %d", i, got, want)
		}
	}
	p.ledgers[0] = NewMonthly("a", 1, p.now)
	p.ledgers[0].Spend(p.now, "alice", 5000)
	p.run(2*time.Minute + time.Second)

	p.ledgers[1] = NewMonthly("b", 1, p.now)
	p.run(2 * time.Second)
	expect(1, 5000)
	select {
	case <-p.ledgers[1].Synced():
	default:
		t.Error("the new ledger still waits")
	}

	p.sent = 0
	p.run(100 * time.Second)
	if p.sent > 60 { // each sends a report, and may ask and answer, every 10 s
		t.Errorf("idle ledgers sent %d messages in 100 s", p.sent)
	}

	p.isCut = true
	p.ledgers[0].Spend(p.now, "alice", 2000)
	p.run(5 * time.Minute)
	p.isCut = false
	p.ledgers[1].Spend(p.now, "alice", 1000)
	p.run(1500 * time.Millisecond)
	expect(0, 8000)
	expect(1, 8000)
}

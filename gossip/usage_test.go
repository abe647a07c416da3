package gossip_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// withLedger gives a member a ledger.
func withLedger(o *gossip.Options) *quota.Ledger {
	o.Ledger = quota.New(o.Name, 1, time.Now())
	return o.Ledger
}

func spend(l *quota.Ledger, id string, tokens int64) {
	g, _ := l.Admit(time.Now(), id, quota.Limits{TokensPerDay: quota.MaxCount}, quota.Size{Choices: 1})
	g.Use(time.Now(), tokens)
	g.End(time.Now())
}

func spentToday(l *quota.Ledger) (tokens int64) {
	for _, e := range l.Daily(time.Now()) {
		tokens += e.DayTokens
	}
	return tokens
}

// TestUsageOutlivesItsAgent checks that a director hands a departed agent's counts to its successor, and
// that a member without a ledger is not disturbed.
func TestUsageOutlivesItsAgent(t *testing.T) {
	withCluster(t, func(w *cluster) {
		var director, first, second *quota.Ledger
		d := w.add("ns1", func(o *gossip.Options) { director = withLedger(o) })
		w.add("eu/a", func(o *gossip.Options) { first = withLedger(o) })
		bystander := w.add("us/a", nil)
		advance(6 * time.Second)
		greetings := w.sent("usage")
		advance(30 * time.Second)
		if n := w.sent("usage") - greetings; n != 0 {
			t.Errorf("%v usage messages were sent before any key was used", n)
		}
		for i := range 3000 { // too many for packets
			spend(first, fmt.Sprint(i), 1)
		}
		w.until(2*time.Second, "the director has the counts", func() bool { return spentToday(director) == 3000 })
		spend(first, "last", 7)
		w.leave("eu/a")
		w.add("eu/b", func(o *gossip.Options) { second = withLedger(o) })
		w.until(5*time.Second, "the successor has the counts", func() bool { return spentToday(second) == 3007 })
		if n := d.permanentRejections() + bystander.permanentRejections(); n != 0 {
			t.Errorf("%v messages were rejected", n)
		}
	})
}

func TestUsageNeedsItsOriginsSignature(t *testing.T) {
	withCluster(t, func(w *cluster) {
		const typeUsage = 10
		var ledger *quota.Ledger
		d := w.add("ns1", func(o *gossip.Options) { ledger = withLedger(o) })
		w.add("eu/a", nil)
		peer := newMockPeer(w, "us/a")
		defer func() { _ = peer.list.Shutdown() }()
		advance(15 * time.Second)
		now, eu := time.Now().Unix(), w.identity("eu/a")
		send := func(origin string, sign func([]byte) []byte) {
			payload, err := wire.EncodeUsage(&quota.Message{Seq: 1, Sent: now, Entries: []quota.Entry{{Key: 1, Day: now / 86400, DayTokens: 5}}})
			if err != nil {
				t.Fatal(err)
			}
			body := &wire.Body{Kind: wire.Kind_USAGE, Origin: origin, Epoch: 1, Version: 1, Payload: payload}
			peer.send(w, "ns1", append([]byte{typeUsage}, seal(t, body, eu.Cert.KeyID, sign)[1:]...))
			advance(time.Second)
		}
		send("eu/a", signedBy(w.identity("us/a")))
		send("us/a", signedBy(eu))
		if got, refused := spentToday(ledger), d.metric("rhumb_gossip_records_total", "kind=usage", "result=refused"); got != 0 || refused != 2 {
			t.Errorf("after two wrongly signed reports, %d tokens count and %v reports were refused", got, refused)
		}
		send("eu/a", signedBy(eu))
		if got := spentToday(ledger); got != 5 {
			t.Errorf("after a valid report, %d tokens count, want 5", got)
		}
	})
}

// TestUsageCrossesLinks checks that a director forwards reports, asks and pages to and from linked agents.
func TestUsageCrossesLinks(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	director := l.start(l.options("ns1"))
	var ledgers []*quota.Ledger
	for i, o := range []gossip.Options{l.options("us/a"), l.linked("eu/a", new(atomic.Int64), director), l.linked("ap/a", new(atomic.Int64), director)} {
		ledgers = append(ledgers, withLedger(&o))
		ledgers[i].Admit(time.Now(), o.Name, quota.Limits{ConcurrentStreams: 1}, quota.Size{Choices: 1}) // before Run, so peers must ask for it
		l.start(o)
	}
	rhumbtest.Eventually(t, within, func() bool {
		return ledgers[0].Stats().Counters == 3 && ledgers[1].Stats().Counters == 3 && ledgers[2].Stats().Counters == 3
	}, "each agent has the counts of the other two")
}

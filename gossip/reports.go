package gossip

import (
	"bytes"
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// reportKey is the key of the RECORD that holds a member's version and problems.
	reportKey = "member/report"
	// reportResend is the interval at which an unchanged report is repeated, for a director that lost or restarted without it.
	reportResend = 5 * time.Second
)

// reportLoop sends this member's report to the directors until ctx is canceled.
func (n *Node) reportLoop(ctx context.Context) {
	if diagnostics.Of(n.log).Version == "" {
		return // the node is not part of a daemon
	}
	var sent []byte
	var sentAt time.Time
	for range wakeup.Every(ctx, time.Second) {
		payload := diagnostics.Of(n.log).Encode()
		if bytes.Equal(payload, sent) && time.Since(sentAt) < reportResend {
			continue
		}
		sent, sentAt = payload, time.Now()
		if err := n.Publish(Record{Kind: wire.Kind_RECORD, Key: reportKey, Payload: payload, Audience: Audience{Role: RoleDirector}}); err != nil {
			n.log.Error("failed to publish this member's version and problems", "err", err)
		}
	}
}

// Reports returns the version and problems of each member that is alive or has failed, sorted by name. They are
// current only on a director.
func (n *Node) Reports() (all []diagnostics.Member) {
	for _, m := range n.Members() {
		if m.State != MemberAlive && m.State != MemberDead {
			continue
		}
		x := diagnostics.Member{Name: m.Name, Role: string(m.Role), Region: string(m.Region), Down: m.State == MemberDead, Report: n.reportOf(&m)}
		if x.Down {
			x.Problems = nil
		}
		all = append(all, x)
	}
	return all
}

// reportOf ignores the report of an earlier process, because a member may have gone back to a release that sends none.
// Every release sends its keyring status when it starts.
func (n *Node) reportOf(m *Member) diagnostics.Report {
	if m.Name == n.opts.Name {
		return diagnostics.Of(n.log)
	}
	epoch, _ := n.store.versionOf(recordKey{role: m.Role.certRole(), kind: wire.Kind_KEYS, origin: m.Name})
	if r := n.store.get(recordKey{role: m.Role.certRole(), kind: wire.Kind_RECORD, origin: m.Name, key: reportKey}); r != nil && r.epoch >= epoch {
		if report := payloadOf(r.raw, diagnostics.Decode); report != nil {
			return *report
		}
	}
	return diagnostics.Report{}
}

package remotequeue

import "github.com/rhumb-lb/rhumb/internal/models/names"

// Attachment carries internal types to and from the public spill.Spiller. It has no exported field or method, so a
// release does not freeze those types.
type Attachment struct {
	table func() *names.Table
	peers Peers
}

// Attach gives a new spiller the fleet's names, and returns its Peers. table must not block. If it is nil, the spiller is not changed.
func Attach(spiller interface{ Attach(*Attachment) }, table func() *names.Table) Peers {
	a := &Attachment{table: table}
	spiller.Attach(a)
	return a.peers
}

// Accept is the spiller's side of [Attach].
func Accept(a *Attachment, peers Peers) (table func() *names.Table) {
	a.peers = peers
	return a.table
}

package remotequeue

import "github.com/rhumb-lb/rhumb/internal/names"

// Attachment carries internal types to and from the public spill.Spiller. It has no exported field or method, so a
// release does not freeze those types.
type Attachment struct {
	table     func() *names.Table
	forwarder Forwarder
}

// Attach gives a new spiller the fleet's names, and returns its Forwarder. table must not block.
func Attach(spiller interface{ Attach(*Attachment) }, table func() *names.Table) Forwarder {
	a := &Attachment{table: table}
	spiller.Attach(a)
	return a.forwarder
}

// Accept is the spiller's side of [Attach].
func Accept(a *Attachment, forwarder Forwarder) (table func() *names.Table) {
	a.forwarder = forwarder
	return a.table
}

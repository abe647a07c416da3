package guard

// connList holds connections in the order in which they were added. Unlike container/list, it does not allocate, which
// matters because a connection leaves and enters two lists with every request. The zero value is empty.
type connList struct {
	first, last *listEntry
	length      int
}

// listEntry is a connection's position in a list, if any.
type listEntry struct {
	in             *connList
	conn           *conn
	previous, next *listEntry
}

// Len returns the number of connections.
func (l *connList) Len() int { return l.length }

// oldest returns the first connection, or nil.
func (l *connList) oldest() *conn {
	if l.first == nil {
		return nil
	}
	return l.first.conn
}

// add appends c with one of its entries, which must be in no list.
func (l *connList) add(c *conn, e *listEntry) {
	*e = listEntry{in: l, conn: c, previous: l.last}
	if l.last == nil {
		l.first = e
	} else {
		l.last.next = e
	}
	l.last = e
	l.length++
}

// remove takes the entry out of its list, if it is in one.
func (e *listEntry) remove() {
	l := e.in
	if l == nil {
		return
	}
	if e.previous == nil {
		l.first = e.next
	} else {
		e.previous.next = e.next
	}
	if e.next == nil {
		l.last = e.previous
	} else {
		e.next.previous = e.previous
	}
	l.length--
	*e = listEntry{}
}

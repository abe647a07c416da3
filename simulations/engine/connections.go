package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// maxConnectionAge is the gateway's default limit on the age of a connection.
var maxConnectionAge = guard.DefaultLimits().Age

// shedding holds a gateway's keep-alive connections, so that the gateway can close some of
// them when the plan moves their clients to other regions.
type shedding struct {
	conns []scheduledConn
	share map[core.ModelName]core.Permille // latest share of connections to close
}

// scheduledConn is a client's connection with the production schedule for closing it.
type scheduledConn struct {
	conn     *conn
	schedule *guard.Schedule
}

// accept records a new connection. Only Rhumb's gateways close connections themselves.
func (r *region) accept(c *conn) {
	if !r.w.native() {
		return
	}
	c.schedule = &guard.Schedule{}
	c.schedule.Open(r.w.clock.Time(), maxConnectionAge, r.w.rng.Int64N)
	s := &r.shedding
	if len(s.conns) == cap(s.conns) {
		s.conns = r.openConns(s.conns)
		s.conns = slices.Grow(s.conns, len(s.conns)) // keeps the cost of pruning constant per connection
	}
	s.conns = append(s.conns, scheduledConn{c, c.schedule})
}

// openConns removes the connections that were closed or replaced, or whose idle timeout has passed.
func (r *region) openConns(all []scheduledConn) []scheduledConn {
	now, idle := r.w.clock.Now(), r.w.drill.Clients.SDK.Reuse
	return slices.DeleteFunc(all, func(x scheduledConn) bool {
		return x.conn.schedule != x.schedule || x.conn.region < 0 || now-x.conn.used >= idle+maxResponseTime
	})
}

// scheduleCloses schedules the closing of client connections, as [guard.Guard] does. row is a director's
// spillover plan for this region and one model, which says which connections should move elsewhere.
func (r *region) scheduleCloses(row *core.SpillRow) {
	s, now := &r.shedding, r.w.clock.Time()
	if s.share[row.Model] == 0 && row.Leave == 0 && row.Rehome == (core.AgeRange{}) {
		return
	}
	s.share[row.Model] = row.Leave
	s.conns = r.openConns(s.conns)
	for _, x := range s.conns {
		if x.conn.model != row.Model {
			continue
		}
		x.schedule.Leave(now, row.Model, row.Leave, guard.LeaveOver, r.w.rng.Int64N)
		x.schedule.Rehome(now, row.Rehome, guard.LeaveOver, r.w.rng.Int64N)
	}
}

// isDue reports whether the gateway closes the connection with its next response.
func (c *conn) isDue(now time.Time) bool { return c.schedule != nil && c.schedule.Due(now) }

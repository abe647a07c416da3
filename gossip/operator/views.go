package operator

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/view"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
)

// View is the membership that a live peer reported when last polled.
type View struct {
	Member string        `json:"member"`
	Accord gossip.Accord `json:"accord"`         // consistency with the local view
	Age    float64       `json:"age_ms"`         // age of the report; 0 if silent or new
	Knows  []Known       `json:"knows,omitzero"` // sorted by name
}

// Known is one member's entry in a View.
type Known struct {
	Member string `json:"member"`
	State  string `json:"state"`
	//  Age is the age of the peer's copy of this member's status, or nil if the peer has none.
	Age *float64 `json:"status_age_ms,omitempty"`
}

// Distance is the round-trip time between two regions.
type Distance struct {
	A     string  `json:"a"`
	B     string  `json:"b"`
	RTT   float64 `json:"rtt_ms"`
	Error float64 `json:"error"` // relative error of RTT
}

// stateNames maps wire states to the names used in the member list.
var stateNames = map[view.State]gossip.MemberState{
	view.Alive: gossip.MemberAlive, view.Left: gossip.MemberLeft, view.Dead: gossip.MemberDead, view.Refused: gossip.MemberRefused,
}

func mountViews(m *admin.Mux, n *gossip.Node, now func() time.Time) {
	m.Handle("GET /api/v1/views", func(*http.Request) (any, error) { return views(n, now()), nil })
	m.Handle("GET /api/v1/distances", func(*http.Request) (any, error) {
		out := []Distance{}
		for _, t := range n.Trips() {
			out = append(out, Distance{string(t.A), string(t.B), float64(t.RTT) / 1000, float64(t.Error) / 1000})
		}
		return out, nil
	})
}

func views(n *gossip.Node, now time.Time) []View {
	out := []View{}
	for _, v := range n.Views() {
		entry := View{Member: v.Member, Accord: v.Accord}
		if !v.Heard.IsZero() {
			entry.Age = milliseconds(now.Sub(v.Heard))
		}
		for _, k := range v.Knows {
			known := Known{Member: k.Member, State: string(stateNames[k.State])}
			if k.Age >= 0 {
				known.Age = new(milliseconds(k.Age))
			}
			entry.Knows = append(entry.Knows, known)
		}
		out = append(out, entry)
	}
	return out
}

func milliseconds(d time.Duration) float64 { return float64(max(0, d).Microseconds()) / 1000 }

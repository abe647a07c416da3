package evict

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestDecide(t *testing.T) {
	const s = time.Second
	waiting := Request{Mobility: Restartable, EveryToken: true, Silence: 5 * time.Minute, Elsewhere: true}
	stream := Request{Stage: Flowing, Mobility: Resumable, EveryToken: true, Silence: 3 * s, Elsewhere: true}
	with := func(r Request, change func(*Request)) Request {
		change(&r)
		return r
	}
	timeOut := func(r *Request) { r.TimedOut, r.Elsewhere = true, true }
	for name, c := range map[string]struct {
		at  Destination
		r   Request
		do  Action
		why Reason
	}{
		"silence":                      {Destination{Health: Silent}, waiting, Stay, ""},
		"silence at a router":          {Destination{Kind: Router}, waiting, Stay, ""},
		"silence at a provider":        {Destination{Kind: Remote}, stream, Stay, ""},
		"a withheld tool call":         {Destination{Health: Halted}, with(stream, func(r *Request) { r.EveryToken = false }), Stay, ""},
		"the pod works for others":     {Destination{}, stream, Stay, ""},
		"a short gap":                  {Destination{Health: Halted}, with(stream, func(r *Request) { r.Silence = 2 * s }), Stay, ""},
		"a stream stops":               {Destination{Health: Halted}, stream, Copy, StreamStopped},
		"a stream stops at a router":   {Destination{Kind: Router}, stream, Copy, StreamStopped},
		"a peer looks after its own":   {Destination{Kind: Peer}, stream, Stay, ""},
		"a peer is silent":             {Destination{Kind: Peer, Health: Silent}, stream, Copy, StreamStopped},
		"other streams stop":           {Destination{Health: Halted}, waiting, Copy, StreamStopped},
		"for a prompt":                 {Destination{Health: Halted, Reading: true}, waiting, Stay, ""},
		"probes fail":                  {Destination{Health: Unanswering}, waiting, Copy, ProbesFail},
		"it must not run twice":        {Destination{Health: Unanswering}, with(waiting, func(r *Request) { r.Mobility = Unique }), Stay, ""},
		"it has a copy":                {Destination{Health: Unanswering}, with(waiting, func(r *Request) { r.Role = First }), Stay, ""},
		"it is a copy":                 {Destination{Health: Unanswering}, with(waiting, func(r *Request) { r.Role = Second }), Stay, ""},
		"it may be the cause":          {Destination{Health: Unanswering}, with(waiting, func(r *Request) { r.Hold = s }), Stay, ""},
		"but other pods pause too":     {Destination{Health: Unanswering, Widespread: true}, with(waiting, func(r *Request) { r.Hold = s }), Copy, ProbesFail},
		"it is huge":                   {Destination{Health: Unanswering, Widespread: true}, with(waiting, func(r *Request) { r.Hold = time.Hour }), Stay, ""},
		"a gRPC stream":                {Destination{Health: Unanswering}, with(stream, func(r *Request) { r.Duplex = true }), Move, ProbesFail},
		"a gRPC stream stops":          {Destination{Health: Halted}, with(stream, func(r *Request) { r.Duplex = true }), Move, StreamStopped},
		"a gRPC stream waits":          {Destination{Health: Silent}, with(waiting, func(r *Request) { r.Duplex = true }), Stay, ""},
		"for its own prompt":           {Destination{Health: Halted, Reading: true}, with(waiting, func(r *Request) { r.Duplex = true }), Stay, ""},
		"its client has left":          {Destination{Health: Unanswering}, Request{Stage: Orphaned, Silence: s}, Fail, ProbesFail},
		"proof":                        {Destination{Health: Frozen}, stream, Move, CounterStill},
		"proof, but a slow client":     {Destination{Health: Frozen}, with(stream, func(r *Request) { r.Silence = 0 }), Stay, ""},
		"proof, and no resume":         {Destination{Health: Frozen}, Request{Stage: Flowing, Mobility: Unique, Silence: LongSilence, Elsewhere: true}, Fail, CounterStill},
		"proof, but nowhere to retry":  {Destination{Health: Frozen}, Request{Stage: Flowing, Mobility: Unique, Silence: LongSilence}, Stay, ""},
		"a timeout":                    {Destination{Health: Silent}, with(waiting, timeOut), Move, Timeout},
		"a timeout, others are served": {Destination{}, with(waiting, timeOut), Fail, Timeout},
		"a timeout, and no retry":      {Destination{Health: Silent}, with(Request{Mobility: Unique}, timeOut), Fail, Timeout},
		"a timeout, and it is huge":    {Destination{Health: Unanswering}, with(Request{Mobility: Restartable, Hold: time.Hour}, timeOut), Fail, Timeout},
		"a timeout, and nowhere to go": {Destination{Health: Silent}, Request{Mobility: Restartable, TimedOut: true}, Fail, Timeout},
		"a timeout at a working peer":  {Destination{Kind: Peer}, with(waiting, timeOut), Move, Timeout},
		"a copy times out":             {Destination{Health: Silent}, with(Request{Mobility: Unique, Role: Second}, timeOut), Move, Timeout},
		"a deadline":                   {Destination{Ending: PodStops}, stream, Move, Deadline},
		"a deadline, not streamed":     {Destination{Ending: PodStops}, waiting, Stay, NotStreaming},
		"a deadline, spilled in":       {Destination{Ending: RegionEmpties}, with(stream, func(r *Request) { r.SpilledIn = true }), Stay, IsSpilledIn},
	} {
		if do, why := Decide(c.at, c.r); do != c.do || why != c.why {
			t.Errorf("%s: got %d for %q, want %d for %q", name, do, why, c.do, c.why)
		}
	}
}

func TestPeerHealth(t *testing.T) {
	ready := core.PodCounts{Ready: 1}
	for name, c := range map[string]struct {
		agents []core.ModelStatus
		want   Health
	}{
		"no report":            {nil, Working},
		"pods work":            {[]core.ModelStatus{{Pods: ready}}, Working},
		"pods drain":           {[]core.ModelStatus{{Pods: core.PodCounts{Draining: 1}}}, Working},
		"pods are silent":      {[]core.ModelStatus{{Pods: ready, Failing: SilentShare}}, Silent},
		"no pod answers":       {[]core.ModelStatus{{Pods: core.PodCounts{Gone: 1}}}, Unanswering},
		"one agent has no pod": {[]core.ModelStatus{{}, {Pods: ready}}, Working},
	} {
		var fleet core.Snapshot
		for _, m := range c.agents {
			m.Name = "llama"
			fleet.Reports = append(fleet.Reports, core.Report{Status: &core.Status{Region: "there", Models: []core.ModelStatus{m}}})
		}
		if got := PeerHealth(fleet, "there", "llama"); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

// What a gateway knows of a peer's health may be many seconds old.
func TestStoppedStreamAtAPeerThatSeemsToWork(t *testing.T) {
	for _, c := range []struct {
		silence time.Duration
		duplex  bool
		want    Action
	}{
		{peerSilence - time.Second, true, Stay},
		{peerSilence, true, Move},
		{peerSilence, false, Stay}, // the peer makes the copy, or asks for one
	} {
		r := Request{Stage: Flowing, Mobility: Resumable, EveryToken: true, Role: First, Silence: c.silence, Duplex: c.duplex}
		if got, _ := Decide(Destination{Kind: Peer}, r); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

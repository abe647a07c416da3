package agent

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestGenerationsOnOneStreamRunTogether(t *testing.T) {
	const generations = 64
	for _, profile := range []bool{false, true} {
		inVirtualTime(t, func(m *members) {
			o, _ := m.options("eu-west", "llama")
			o.Standalone = true
			if profile {
				o.resumes(m.t)
			}
			pods := m.script(&o, replyOnceAllHaveArrived(generations))
			untuned := podsOf(m.t, &o)
			untuned[0].Models = []core.PodModel{{Name: "llama"}}
			setPods(m.t, &o, untuned)
			s := m.start(o, pods)
			c := s.openGRPCStream()
			for i := range generations {
				_ = c.Send(streamRequest("llama", fmt.Sprint(i), "hi", 1))
			}
			for i := range generations {
				if res, err := c.Recv(); textOf(res) == "" {
					m.t.Fatalf("profile %t: response %d is %v, %v", profile, i, res, err)
				}
			}
			s.wantInFlight("at the end", 0)
			if slots := s.pool.Pods()[0].Slots; slots < generations {
				m.t.Errorf("profile %t: the pod has run %d requests at once, and has %d slots", profile, generations, slots)
			}
		})
	}
}

func replyOnceAllHaveArrived(requests int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		accept(w)
		for range requests {
			if _, err := readFrame(r.Body); err != nil {
				return
			}
		}
		<-time.After(time.Second)
		for i := range requests {
			writeMessages(w, reply(fmt.Sprint(i)))
		}
		_, _ = readFrame(r.Body)
		endCall(w, "0", "")
	}
}

package agent

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// streamWhole runs a stream in the background, and checks its text and how often it was resumed.
func (s *site) streamWhole(all *sync.WaitGroup, tokens int, resumed string) {
	s.t.Helper()
	x, err := s.open("llama", "1", tokens)
	if err != nil {
		s.t.Fatal(err)
	}
	all.Go(func() {
		text := x.text(s.t, -1)
		if _, err := x.readRemaining(); err != nil || text != expectedText("llama", "hello there", tokens) {
			s.t.Errorf("a stream of %d tokens got %q, %v", tokens, text, err)
		}
		if got := x.res.Trailer.Get(proxy.ResumedHeader); got != resumed {
			s.t.Errorf("a stream of %d tokens was resumed %q times, want %q", tokens, got, resumed)
		}
	})
}

func runningOn(pods ...*tritontest.Pod) (requests int) {
	for _, p := range pods {
		requests += inFlightOn(p)
	}
	return requests
}

// drainWithin drains a region as an operator does.
func (m *members) drainWithin(s *site, within time.Duration) {
	m.t.Helper()
	now := time.Now()
	operator, err := m.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "operator"}, now)
	if err != nil {
		m.t.Fatal(err)
	}
	record, err := trust.SignOverride(operator, override.Override{
		Do: override.Drain, Region: s.opts.Region, Within: within, Owner: "operator", Reason: "maintenance",
		At: override.Next(now, 0), Expires: now.Add(time.Hour),
	})
	if err == nil {
		_, err = m.director.Submit(operator.Cert.DER, record, func(*override.Override) error { return nil })
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

// moves returns the counts of planned moves by result.
func (s *site) moves() string {
	families, _ := s.opts.Registry.Gather()
	var counts []string
	for _, f := range families {
		if f.GetName() == "rhumb_proxy_moves_total" {
			for _, m := range f.GetMetric() {
				counts = append(counts, fmt.Sprint(m.GetLabel()[1].GetValue(), " ", m.GetCounter().GetValue()))
			}
		}
	}
	return strings.Join(counts, ", ")
}

// twoSlowRegions starts two regions whose pods generate ten tokens a second.
func twoSlowRegions(m *members) (here, there *site) {
	m.token, m.slots = 100*time.Millisecond, 8
	o, pods := m.options("us-east", "llama")
	o.resumes(m.t)
	here = m.start(o, pods)
	o, pods = m.options("eu-west", "llama")
	o.resumes(m.t)
	there = m.start(o, pods)
	<-time.After(15 * time.Second) // for each to learn the other's weights
	return here, there
}

func TestDrainWithADeadlineMovesStreams(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		here, there := twoSlowRegions(m)
		var all sync.WaitGroup
		defer all.Wait()
		here.streamWhole(&all, 100, "") // finishes in time
		for range 4 {
			here.streamWhole(&all, 400, "1")
		}
		all.Go(func() {
			body := `{"text_input":"a","stream":true,"max_tokens":400,"seed":1}`
			res, err := here.client.Post("http://"+here.Addrs()[0].String()+"/v2/models/llama/generate_stream", "application/json", strings.NewReader(body))
			if err != nil {
				t.Error(err)
				return
			}
			defer res.Body.Close()
			if text, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusOK || strings.Count(string(text), "text_output") != 400 {
				t.Errorf("the stream that cannot move got %d %s", res.StatusCode, text)
			}
		})
		m.drainWithin(here, 20*time.Second)
		<-time.After(20*time.Second + 500*time.Millisecond)
		if stayed, moved := runningOn(here.pods...), runningOn(there.pods...); stayed != 1 || moved != 4 {
			t.Errorf("at the deadline, %d requests run here and %d there; want 1 and 4", stayed, moved)
		}
		if got := here.moves(); got != "moved 4, not-resumable 1" {
			t.Errorf("reported %s", got)
		}
		here.streamWhole(&all, 20, "")
		if n := runningOn(here.pods...); n != 1 {
			t.Errorf("a late request runs on the drained pods, which have %d", n)
		}
	})
}

func TestStreamStaysIfItHasNowhereToGo(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		m.token = 100 * time.Millisecond
		o, pods := m.options("us-east", "llama")
		o.resumes(t)
		here := m.start(o, pods)
		<-time.After(3 * time.Second)
		var all sync.WaitGroup
		here.streamWhole(&all, 200, "")
		m.drainWithin(here, 10*time.Second)
		all.Wait()
		if got := here.moves(); got != "no-destination 1" {
			t.Errorf("reported %s", got)
		}
	})
}

func TestStreamsLeaveATerminatingPodInTime(t *testing.T) {
	for grace, resumed := range map[time.Duration]string{20 * time.Second: "1", time.Minute: "", 0: ""} {
		inVirtualTime(t, func(m *members) {
			m.token = 100 * time.Millisecond
			o, pods := m.options("us-east", "llama")
			o.resumes(t)
			o.Limits.PodGrace = grace
			here := m.start(o, pods)
			<-time.After(3 * time.Second)
			var all sync.WaitGroup
			defer all.Wait()
			here.streamWhole(&all, 280, resumed)
			busy := slices.IndexFunc(pods, func(p *tritontest.Pod) bool { return inFlightOn(p) > 0 })
			all.Go(func() { _ = pods[busy].Shutdown(m.t.Context()) }) // SIGTERM
			<-time.After(20*time.Second + 500*time.Millisecond)
			if left := runningOn(pods[busy]) == 0; left != (resumed == "1") {
				t.Errorf("with a grace period of %v, the pod is idle after 20 s: %t", grace, left)
			}
		})
	}
}

func TestSpilledStreamSurvivesTheLossOfItsRegion(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		here, there := twoSlowRegions(m)
		o, pods := m.options("ap-northeast", "llama")
		o.resumes(t)
		third := m.start(o, pods)
		for _, p := range here.pods {
			p.Crash()
		}
		<-time.After(30 * time.Second)
		var all sync.WaitGroup
		defer all.Wait()
		here.streamWhole(&all, 100, "1")
		<-time.After(time.Second)
		if runningOn(there.pods...) == 0 {
			there = third
		}
		there.Kill()
	})
}

package agent

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestStreamsLaterRequestWaitsInTheQueueForItsBudget(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		m.count, m.token = 1, time.Second
		o, pods := m.options("eu-west", "llama")
		o.resumes(m.t)
		o.Standalone, o.Keys = true, ringWith(m.t, keyring.Key{ID: "job", Team: "research"})
		o.Book = budget.Book{Teams: map[string]budget.Team{"research": teamWith(25)}, Prices: map[budget.Item]budget.Price{{Model: "llama"}: unitPerToken}}
		s := m.start(o, pods)
		stream := s.streamAs(tokenOf("job"))
		for i := range 6 {
			_ = stream.Send(streamRequest("llama", fmt.Sprint(i), "hi", 10))
		}
		_ = stream.CloseSend()
		<-time.After(5 * time.Second)
		if team := s.gateway.TeamLimits(usage.Filter{Limit: 1})[0]; team.Waiting != 1 {
			m.t.Errorf("status shows %+v, want one waiting request", team)
		}
		if _, _, err := readToEnd(stream); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "has used its monthly budget") {
			m.t.Errorf("the stream ended with %v", err)
		}
		<-time.After(time.Second)
		if team := s.gateway.TeamLimits(usage.Filter{Limit: 1})[0]; s.spent() != 30*budget.Unit || team.Waiting != 0 {
			m.t.Errorf("status shows %+v, want the cost of three requests", team)
		}
	})
}

func TestBudgetThatEndsDuringAWaitLeavesOnlyTheFreePods(t *testing.T) {
	withProvider(t, func(int64, string) hostedReply { return hostedReply{http.StatusTooManyRequests, ""} }, func(s *hostedSite) {
		o := s.opts
		o.Keys = ringWith(s.t, keyring.Key{ID: "free"}, keyring.Key{ID: "paid", Limits: quota.Limits{Budget: budget.Unit}, Providers: []string{"acme"}})
		o.Book.Prices = map[budget.Item]budget.Price{{Model: "llama"}: {}, {Model: "llama", Provider: "acme"}: {Output: budget.Unit}}
		if err := s.Reload(o); err != nil {
			s.t.Fatal(err)
		}
		s.model = "llama"
		s.occupy()
		// The provider's refusal returns the request to the queue, from which it would try the provider again.
		time.AfterFunc(500*time.Millisecond, func() {
			s.counts.Months.Spend(time.Now(), budget.Account{Name: "paid"}.MoneyID(), int64(budget.Unit))
		})
		if got, body := s.ask("paid", "60s"); got != "200 eu-west" || s.calls.Load() != 1 {
			s.t.Errorf("got %s %s after %d calls to the provider", got, body, s.calls.Load())
		}
	})
}

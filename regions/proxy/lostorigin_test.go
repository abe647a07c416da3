package proxy_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/tenants/outage"
)

// occupy sends n jobs from a region or client over guarded connections, and returns how many were answered.
func (g *jobRig) occupy(n int, from core.RegionID, takes time.Duration) int {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.proxy.Forward(w, r, &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, From: from}})
	})}
	var network memnet.Network
	listener := network.Listen()
	connections := guard.New(guard.Options{})
	connections.Attach(server)
	defer gatewaytest.Serve(g.t, server, connections.Listen(listener))()

	client := &http.Client{Transport: &http.Transport{DialContext: network.Dial, DisableKeepAlives: true}}
	url := "http://" + listener.Addr().String() + "/v1/chat/completions"
	answered := make(chan struct{}, n)
	var jobs sync.WaitGroup
	for range n {
		jobs.Go(func() {
			res, err := client.Do(newRequest(g.t, http.MethodPost, url, strings.NewReader("{}"), "Test-Takes", takes.String()))
			if err != nil {
				return
			}
			defer res.Body.Close()
			if body, _ := io.ReadAll(res.Body); string(body) == "{}" {
				answered <- struct{}{}
			}
		})
	}
	jobs.Wait()
	return len(answered)
}

// retransmissions returns the state of Linux's TCP at a time after the start of an outage.
func retransmissions(at, downFor, roundTrip time.Duration) outage.Retransmissions {
	r := outage.Retransmissions{Timeout: 200*time.Millisecond + roundTrip, RoundTrip: roundTrip, SinceSent: at, SinceReply: at}
	for r.SinceSent >= r.Timeout {
		r.SinceSent -= r.Timeout
		r.Timeout *= 2
		r.Count++
		if delivered := at-r.SinceSent >= downFor; delivered && r.SinceSent >= roundTrip {
			return outage.Retransmissions{}
		}
	}
	return r
}

func TestSlotsOfALostRegionGoToWaitingRequests(t *testing.T) {
	const slots, longJob = 8, 12 * time.Second
	const short = 4990 * time.Millisecond
	afterLongJob := longJob + admit.DefaultOptions().Poll // the rig does not wake the queue
	for name, c := range map[string]struct {
		from               core.RegionID
		downFor, roundTrip time.Duration
		jobs, wantAnswered int
		wantSlotBy         time.Duration
	}{
		"a lost region":            {"eu", forever, time.Millisecond, slots, 0, 7 * time.Second},
		"a lost region, far away":  {"eu", forever, 130 * time.Millisecond, slots, 0, 11 * time.Second},
		"a short outage":           {"eu", short, time.Millisecond, slots, slots, afterLongJob},
		"a short outage, far away": {"eu", short, 130 * time.Millisecond, slots, slots, afterLongJob},
		"a slot is free":           {"eu", forever, 0, slots - 1, slots - 1, time.Second},
		"a client, not a region":   {"", forever, 0, slots, slots, afterLongJob},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				g := newJobRig(t, 1)
				began := time.Now()
				g.proxy.SetUnacknowledged(func(net.Conn) time.Duration {
					return retransmissions(time.Since(began), c.downFor, c.roundTrip).Downtime()
				})
				answered := make(chan int)
				go func() { answered <- g.occupy(c.jobs, c.from, longJob) }()
				<-time.After(time.Second)
				if at := time.Second + g.job(0); at > c.wantSlotBy {
					t.Errorf("a new request was answered at %s, want by %s", at, c.wantSlotBy)
				}
				if got := <-answered; got != c.wantAnswered {
					t.Errorf("%d running requests were answered, want %d", got, c.wantAnswered)
				}
			})
		})
	}
}

package fleetusage

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// Responses of fake agents other than a value to encode.
type (
	hangs    struct{}
	notFound struct{}
)

// fakeFleet returns a collector whose agents, named REGION/NAME, each give one response to any request. It counts
// those requests.
func fakeFleet(responses map[string]any, known ...core.RegionID) (*Collector, *atomic.Int64) {
	requests := new(atomic.Int64)
	respond := func(conn net.Conn, response any) {
		defer conn.Close()
		r, err := http.ReadRequest(bufio.NewReader(conn))
		if err == nil && response != (hangs{}) && strings.HasPrefix(r.URL.Path, totals.Prefix) {
			store, has := response.(*totals.Store)
			if !has {
				store = totals.New("", time.Now)
			}
			body, _ := store.Get(r.URL.RequestURI())
			response = body
		}
		requests.Add(1)
		switch body := response.(type) {
		case hangs:
			_, _ = io.Copy(io.Discard, conn)
		case []byte:
			_, _ = fmt.Fprintf(conn, "HTTP/1.0 200 OK\r\n\r\n%s", body)
		case *totals.Store: // the agent has only totals
			_, _ = io.WriteString(conn, "HTTP/1.0 200 OK\r\n\r\n{}")
		case notFound:
			_, _ = io.WriteString(conn, "HTTP/1.0 404 Not Found\r\n\r\n")
		default:
			_, _ = io.WriteString(conn, "HTTP/1.0 200 OK\r\n\r\n")
			_ = json.NewEncoder(conn).Encode(response)
		}
	}
	return New(totals.New("", time.Now), Options{
		Directors: func() []string { return nil }, Saved: func(error) {},
		Now:     time.Now,
		Regions: func() ([]core.RegionID, bool) { return known, true },
		Agents: func() (all []Agent) {
			for name, response := range responses {
				region, _, _ := strings.Cut(name, "/")
				all = append(all, Agent{Name: name, Region: core.RegionID(region), Lost: response == nil})
			}
			slices.SortFunc(all, func(a, b Agent) int { return strings.Compare(a.Name, b.Name) })
			return all
		},
		Dial: func(_ context.Context, agent string) (net.Conn, error) {
			client, server := net.Pipe()
			go respond(server, responses[agent])
			return client, nil
		},
	}), requests
}

func TestRequestIsFoundDespiteMissingAgents(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		record := func(r usage.Record) usage.Requests { return usage.Requests{Requests: []usage.Request{{Record: r}}} }
		c, requests := fakeFleet(map[string]any{
			"ap/a":     record(usage.Record{ID: "x", Region: "forged", SpilledFrom: "eu", Time: time.Now().Add(-time.Minute)}),
			"eu/a":     record(usage.Record{ID: "x", SpilledTo: "ap", Time: time.Now()}),
			"us/hung":  hangs{},
			"us/lost":  nil,
			"us/other": notFound{},
			"us/wrong": "text",
		}, "ap", "eu", "sa", "us")
		var readers sync.WaitGroup
		for range 3 {
			readers.Go(func() {
				began, got := time.Now(), c.Requests(t.Context(), usage.Filter{ID: "x", Limit: 10})
				if r := got.Requests; len(r) != 2 || r[0].Agent != "eu/a" || r[1].Region != "ap" || time.Since(began) > responseTimeout {
					t.Errorf("after %v: got %+v", time.Since(began), r)
				}
				all := strings.Join(got.Warnings, "\n")
				for _, want := range []string{"hung is not included: it did not respond", "lost is not included: it is unreachable",
					"other is not included: it responded with status 404", "wrong is not included: its response is invalid", "region sa is not included"} {
					if !strings.Contains(all, want) {
						t.Errorf("no %q in:\n%s", want, all)
					}
				}
			})
		}
		if readers.Wait(); requests.Load() != 5 {
			t.Errorf("three readers caused %d requests, want one for each of 5 agents", requests.Load())
		}
		if got := c.Requests(t.Context(), usage.Filter{Region: "eu", Limit: 10}); len(got.Requests) != 1 || got.Warnings != nil {
			t.Errorf("in one region: got %+v", got)
		}
	})
}

func TestAgentsOfARegionAreSummed(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		agent := func(micros, n int64, verdict, why string) any {
			return map[string]any{
				"models": []usage.ModelActivity{{Model: "m", Requests: n, TTFT: usage.Latency{Buckets: map[int64]int64{micros: n}}}},
				"causes": []usage.Cause{{Model: "m", Reason: "no-pod", Count: n, Last: time.Unix(n, 0), Example: fmt.Sprint("id", n)}},
				"keys":   []usage.KeyLimits{{Key: "k", Refused: n, Limits: []usage.Limit{{Name: "tokens_per_day", Used: n, Limit: 100}}}},
				"pods":   []adminapi.Pod{{ID: "p", Model: "m", Verdict: verdict, Why: why, InFlight: int(n), Slots: 8}},
			}
		}
		c, _ := fakeFleet(map[string]any{"eu/a": agent(1000, 95, "full", ""), "eu/b": agent(9000, 5, "dead", "connection refused")}, "eu")
		f := usage.Filter{Limit: 10}
		activity, ms := c.Activity(t.Context(), f), usage.Duration(time.Millisecond)
		for _, test := range [][2]any{
			{activity.Models, []usage.ModelActivity{{Region: "eu", Model: "m", Requests: 100, TTFT: usage.Latency{Count: 100, P50: ms, P90: ms, P99: 9 * ms}}}},
			{fmt.Sprintln(len(activity.Causes), activity.Causes[0].Count, activity.Causes[0].Example), "1 100 id95\n"},
			{c.Limits(t.Context(), f).Keys, []usage.KeyLimits{{Key: "k", Refused: 100, Limits: []usage.Limit{{Name: "tokens_per_day", Used: 95, Limit: 100}}}}},
			{c.Verdicts(t.Context(), f).Pods, []adminapi.Pod{
				{Region: "eu", ID: "p", Model: "m", Verdict: "dead", Why: "connection refused (according to eu/b only)", InFlight: 100, Slots: 8},
			}},
		} {
			if !reflect.DeepEqual(test[0], test[1]) {
				t.Errorf("got  %+v\nwant %+v", test[0], test[1])
			}
		}
	})
}

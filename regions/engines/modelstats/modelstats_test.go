package modelstats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// recorded returns a response of Triton 2.51 after perf_analyzer measured an ensemble on two pods.
func recorded(tb testing.TB, pod int) []byte {
	tb.Helper()
	body, err := os.ReadFile(fmt.Sprintf("testdata/triton-pod%d.json", pod))
	if err != nil {
		tb.Fatal(err)
	}
	return body
}

func sumOf(t *testing.T, bodies ...[]byte) Report {
	t.Helper()
	var reports []Report
	for _, body := range bodies {
		report, err := Parse(body)
		if err != nil {
			t.Fatal(err)
		}
		reports = append(reports, report)
	}
	return Sum(reports)
}

func wantJSON(t *testing.T, r Report, want []byte) {
	t.Helper()
	got, err := json.Marshal(r)
	var a, b any
	if err = errors.Join(err, json.Unmarshal(got, &a), json.Unmarshal(want, &b)); err != nil || !reflect.DeepEqual(a, b) {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

func TestSumOfOnePodIsItsResponse(t *testing.T) {
	wantJSON(t, sumOf(t, recorded(t, 1)), recorded(t, 1))
}

func TestSumOfRecordedPods(t *testing.T) {
	message, err := sumOf(t, recorded(t, 1), recorded(t, 2)).Proto()
	var got inferencepb.ModelStatisticsResponse
	if err = errors.Join(err, proto.Unmarshal(message, &got)); err != nil || len(got.GetModelStats()) != 2 {
		t.Fatalf("got %v, %v", &got, err)
	}
	echo := got.GetModelStats()[0]
	if echo.GetName() != "echo" || echo.GetInferenceCount() != 4110+42 || echo.GetExecutionCount() != 4110+42 ||
		echo.GetLastInference() != 1798301273739 || echo.GetInferenceStats().GetQueue().GetNs() != 1291583797+1257297 ||
		len(echo.GetBatchStats()) != 1 || echo.GetBatchStats()[0].GetComputeInfer().GetNs() != 2598254529+199999158 {
		t.Errorf("got %v", echo)
	}
}

func TestSumMatchesVersionsBatchesAndDevices(t *testing.T) {
	a := `{"model_stats":[{"name":"m","version":"10"},{"name":"m","version":"9","response_stats":{"0":{"success":{"count":1,"ns":2}}},
		"batch_stats":[{"batch_size":4,"compute_infer":{"count":1,"ns":5}}],"memory_usage":[{"type":"GPU","id":0,"byte_size":7}]}]}`
	b := `{"model_stats":[{"name":"m","version":"9","response_stats":{"0":{"success":{"count":1,"ns":2}}},
		"batch_stats":[{"batch_size":2},{"batch_size":4,"compute_infer":{"count":2,"ns":6}}],
		"memory_usage":[{"type":"GPU","id":0,"byte_size":7},{"type":"GPU","id":1,"byte_size":1}]}]}`
	got := sumOf(t, []byte(a), []byte(b)).Models
	want := Model{
		Name: "m", Version: "9", Requests: stages{}, Responses: map[string]stages{"0": {"success": {2, 4}}},
		Batches: []batch{{Size: 2}, {Size: 4, Infer: duration{3, 11}}}, Memory: []memory{{"GPU", 0, 14}, {"GPU", 1, 1}},
	}
	if len(got) != 2 || !reflect.DeepEqual(got[0], want) || got[1].Version != "10" {
		t.Errorf("got %+v, want %+v and version 10", got, want)
	}
}

func FuzzSum(f *testing.F) {
	f.Add(recorded(f, 1))
	f.Add([]byte(`{"model_stats":[null,{"response_stats":{"0":null}}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		report, err := Parse(body)
		if err != nil {
			return
		}
		if sum := Sum([]Report{report}); !reflect.DeepEqual(sum, Sum([]Report{sum})) {
			t.Errorf("a second sum changed %+v", sum)
		}
	})
}

func address(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), port)
}

func counting(n int64) []byte {
	return fmt.Appendf(nil, `{"model_stats":[{"name":"m","version":"1","inference_count":%d}]}`, n)
}

func TestPodWithoutAReportKeepsItsCounts(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		pods := []Pod{{Address: address(1)}, {Address: address(2)}}
		var first int64
		second := func(context.Context) ([]byte, error) { return counting(100), nil }
		c := NewCollector(func() []Pod { return pods }, func(ctx context.Context, at netip.AddrPort) ([]byte, error) {
			if at == address(2) {
				return second(ctx)
			}
			first++
			return counting(first), nil
		})
		want := func(when string, count uint64, within time.Duration) {
			t.Helper()
			time.Sleep(roundGap) //nolint:forbidigo // virtual time
			began := time.Now()
			got, err := c.Collect(t.Context())
			if err != nil || got.Models[0].Inferences != count || time.Since(began) > within {
				t.Errorf("%s: got %+v, %v after %v; want %d within %v", when, got, err, time.Since(began), count, within)
			}
		}
		want("both respond", 101, 0)
		second = func(context.Context) ([]byte, error) { return []byte("<html>"), nil }
		want("one responds with nonsense", 102, 0)
		second = func(ctx context.Context) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }
		want("one stalls", 103, roundTimeout)
		pods[1].Out = true
		want("the stalled one is out of rotation", 104, 0)
		pods = pods[:1]
		want("it is gone", 5, 0)
	})
}

func TestCallersShareAFreshRound(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var rounds atomic.Int64
		c := NewCollector(func() []Pod { return []Pod{{Address: address(1)}} }, func(context.Context, netip.AddrPort) ([]byte, error) {
			body := counting(rounds.Add(1))
			time.Sleep(time.Second) //nolint:forbidigo // virtual time
			return body, nil
		})
		var callers sync.WaitGroup
		want := func(count uint64) {
			if got, err := c.Collect(t.Context()); err != nil || got.Models[0].Inferences != count {
				t.Errorf("got %+v, %v; want the result of round %d", got, err, count)
			}
		}
		callers.Go(func() { want(1) })
		time.Sleep(time.Millisecond) //nolint:forbidigo // virtual time
		for range 100 {
			callers.Go(func() { want(2) })
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := c.Collect(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a caller that left got %v", err)
		}
		callers.Wait()
	})
}

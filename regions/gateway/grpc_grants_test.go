package gateway

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

func payerWith(limits quota.Limits) accounts.Payer {
	return accounts.Payer{Key: accounts.Account{Name: "alice", Limits: limits}}
}

// TestTokenBoundOnAnUntrackedStream sends requests that use their maximum, and ends them in any order.
func TestTokenBoundOnAnUntrackedStream(t *testing.T) {
	const limit = 100_000
	for seed := range uint64(50) {
		random, now := rand.New(rand.NewPCG(seed, 0)), time.Unix(0, 0)
		ledger, payer := &accounts.Ledgers{Days: quota.New("", 0, now)}, payerWith(quota.Limits{TokensPerDay: limit})
		grants := streamGrants{now: func() time.Time { return now }}
		var running []int64
		var total int64
		for number := range 500 {
			size := quota.Size{Choices: 1, Output: []int64{5, 300, 32_000}[random.IntN(3)]}
			if grant, _ := ledger.Admit(now, accounts.Terms{Payer: payer}, size); grant != nil && !grant.IsReserved() {
				grant.End(now)
			} else if grant != nil {
				grants.add(number, grant, size)
				running, total = append(running, size.Output), total+size.Output
			}
			p := meter.Progress{Untracked: true}
			if len(running) > 0 && random.IntN(3) == 0 {
				at := random.IntN(len(running))
				p.Ended, p.Tokens.Output = 1, running[at]
				running = slices.Delete(running, at, at+1)
			}
			ledger.Count(now, payer, grants.settle(p))
		}
		grants.close()
		if total < limit || total > 2*limit || len(grants.open) != len(running) {
			t.Errorf("seed %d: %d tokens were admitted, and %d grants are left for %d requests", seed, total, len(grants.open), len(running))
		}
	}
}

func TestUnmarkedRequestsEndAfterSilence(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		ledger, grants := &accounts.Ledgers{Days: quota.New("", 0, time.Now())}, streamGrants{now: time.Now}
		defer grants.close()
		admit := func(number int) bool {
			grant, _ := ledger.Admit(time.Now(), accounts.Terms{Payer: payerWith(quota.Limits{ConcurrentStreams: 1})}, quota.Size{})
			if grant != nil {
				grants.add(number, grant, quota.Size{})
			}
			return grant != nil
		}
		admit(0)
		for range 10 {
			grants.settle(meter.Progress{Untracked: true})
			if <-time.After(quietUnmarked / 2); admit(1) {
				t.Fatal("a request has ended while the pod responds")
			}
		}
		if <-time.After(quietUnmarked); !admit(1) {
			t.Fatal("the request has not ended")
		}
		if <-time.After(time.Minute); admit(2) {
			t.Error("a request has ended without any response")
		}
	})
}

func callOf(tb testing.TB, prompt int) []byte {
	tb.Helper()
	m, err := proto.Marshal(&inferencepb.ModelInferRequest{
		Inputs:           []*inferencepb.ModelInferRequest_InferInputTensor{{Name: "text_input"}, {Name: "max_tokens", Datatype: "INT32"}},
		RawInputContents: [][]byte{make([]byte, prompt), binary.LittleEndian.AppendUint32(nil, 32_000)},
	})
	if err != nil {
		tb.Fatal(err)
	}
	return append(make([]byte, messagePrefix), m...)
}

func sectionOf(p []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(p), 0, int64(len(p)))
}

func TestMaximumOfALargeCall(t *testing.T) {
	for _, prompt := range []int{10, 3 << 20} {
		call := callOf(t, prompt)
		f := fields.Request{Triton: true}
		readCall(&f, sectionOf(call), int64(len(call)-messagePrefix))
		if got := sizeFrom(&f, len(call), 1); got.Output != 32_000 || got.Input < int64(prompt/4) {
			t.Errorf("with a prompt of %d bytes: got %+v", prompt, got)
		}
	}
}

func FuzzSmallFields(f *testing.F) {
	f.Add(callOf(f, 10)[messagePrefix:])
	f.Add([]byte("\x78\x01\x0a\x05a"))
	f.Fuzz(func(t *testing.T, call []byte) {
		small, ok := smallFields(sectionOf(call), 5)
		var got, want inferencepb.ModelInferRequest
		known := proto.UnmarshalOptions{DiscardUnknown: true}
		if !ok || len(call) > maxMeasuredField || known.Unmarshal(call, &want) != nil {
			return
		}
		if err := known.Unmarshal(small, &got); err != nil || !proto.Equal(&got, &want) {
			t.Errorf("got %v (%v), want %v", &got, err, &want)
		}
	})
}

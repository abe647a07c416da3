package loadtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestClientsOmitFieldsThatAnEngineFails(t *testing.T) {
	for _, c := range []struct {
		field            string
		status           int
		repeated, tokens int
	}{
		{"none", 0, 0, 2 * 25},
		{"ignore_eos", http.StatusInternalServerError, 1, 2 * 25},
		{"ignore_eos", http.StatusOK, 1, 2 * 25},
		{"stream_options", http.StatusBadRequest, 2, 2},
	} {
		engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var fields map[string]any
			_ = json.NewDecoder(r.Body).Decode(&fields)
			if fields[c.field] != nil {
				http.Error(w, `data: {"error":{"message":"unexpected token"}}`, c.status)
				return
			}
			_, _ = fmt.Fprintln(w, `data: {"choices":[{"delta":{"reasoning":"a"}}]}`)
			if fields["stream_options"] != nil {
				_, _ = fmt.Fprintln(w, `data: {"usage":{"completion_tokens":25}}`)
			}
		}))
		p := &Plan{Options: Options{Requests: Requests{Prompt: 50, Output: 100}}, gateways: []gateway{{url: engine.URL}}}
		clients := newCrowd(p, &Environment{})
		for range 2 {
			if err := clients.send(t.Context(), 0, nil); err != nil {
				t.Errorf("%+v: %v", c, err)
			}
		}
		if got := clients.counts(); got.repeated != c.repeated || got.gotTokens != c.tokens || got.askedTokens != 200 {
			t.Errorf("%+v: counted %+v", c, got)
		}
		clients.close()
		engine.Close()
	}
}

func TestShortResponsesCountInPart(t *testing.T) {
	pod := podID{"eu", "a"}
	began := time.Unix(0, 0)
	for got, want := range map[int]float64{1000: 8, 250: 2} {
		w := window{
			first:   podCounts{at: began, served: map[podID]uint64{pod: 0}},
			last:    podCounts{at: began.Add(10 * time.Second), served: map[podID]uint64{pod: 80}},
			ownLast: tally{askedTokens: 1000, gotTokens: got},
		}
		if rate, isWhole := w.rate("eu"); rate != want || isWhole != (got == 1000) {
			t.Errorf("with %d of 1000 tokens: rate %v, whole %t", got, rate, isWhole)
		}
	}
}

func TestPromptsDoNotRepeatThemselves(t *testing.T) {
	r := Requests{Prompt: 2000, Cached: 500}
	one, other := strings.Fields(r.next("m", 1).Prompt), strings.Fields(r.next("m", 2).Prompt)
	if strings.Join(one[:500], " ") != strings.Join(other[:500], " ") || one[500] == other[500] || len(one) < 1990 || len(one) > 2000 {
		t.Errorf("want about 2000 words, of which 500 are shared; got %d", len(one))
	}
	phrases := map[[3]string]bool{}
	for i := range len(one) - 2 {
		phrases[[3]string(one[i:])] = true
	}
	if len(phrases) < len(one)*99/100 {
		t.Errorf("%d words have only %d different phrases", len(one), len(phrases))
	}
}

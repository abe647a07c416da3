package resumeoffer

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestOfferSurvivesTheHeader(t *testing.T) {
	want := Offer{Weights: core.Fingerprint{Version: 3, ConfigHash: 1<<64 - 1}, Engine: "llama.cpp", Model: "org/a&b=c\r\n", Version: 2, PromptTokens: 17}
	if got := Parse(want.String()); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOfferNeedsWeights(t *testing.T) {
	for _, value := range []string{"", Ask, "model=m", "weights=0.0&model=m", "weights=1", "weights=-1.a", "weights=1.xyz"} {
		if got := Parse(value); got != (Offer{}) {
			t.Errorf("Parse(%q) = %+v, want no offer", value, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("engine=vllm&model=m&version=2&weights=1.ab")
	f.Fuzz(func(t *testing.T, value string) {
		o := Parse(value)
		if text := o.String(); len(text) <= maxSize && Parse(text) != o {
			t.Errorf("%q parses as %+v, but its encoding %q does not", value, o, text)
		}
	})
}

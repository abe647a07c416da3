package fleetsize

import (
	"reflect"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
)

func adviceFor(t *testing.T, prompt, peak string) drillverdict.Advice {
	d := parse(t, drillText, "rate: 4", "rate: 4, prompt: {sigma: 0, median: "+prompt+"}", "ttft_p50", "unproven: [b], "+peak+", ttft_p50")
	all, err := modelsOf(d)
	if err != nil {
		t.Fatal(err)
	}
	return all[0].howToProve(finding{}, false)[0]
}

func TestTheLoadTestIsCachedLikeLongPrompts(t *testing.T) {
	for _, c := range []struct{ prompt, peak, want string }{
		{"80000", "cached_prompt: 76000", "--prompt-tokens 80000 --output-tokens 11 --cached-tokens 76000 --max-requests 16"},
		{"80000", "cached_prompt: 0", "--prompt-tokens 80000 --output-tokens 11"},
		{"500", "context_tokens: 20000", "--prompt-tokens 500 --output-tokens 11"},
	} {
		want := []string{"rhumb drill load m " + c.want + " --region b"}
		if got := adviceFor(t, c.prompt, c.peak).Commands; !reflect.DeepEqual(got, want) {
			t.Errorf("%s tokens with %s: got %v, want %v", c.prompt, c.peak, got, want)
		}
	}
}

func TestNoLoadTestEvictsConversations(t *testing.T) {
	got := adviceFor(t, "80000", "context_tokens: 5000000")
	if len(got.Commands) > 0 || !strings.Contains(got.Text, "game day") {
		t.Errorf("got %v, want a game day", got)
	}
}

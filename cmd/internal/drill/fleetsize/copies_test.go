package fleetsize

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
)

func using(use string, more ...string) []string {
	return append([]string{"recorded: {", "recorded: {uses: [{name: x, what: the thing x, " + use + "}], "}, more...)
}

func TestEverythingThatClientsUsedCounts(t *testing.T) {
	accept := []string{"for: 50s", "accept: [x]\nfor: 50s"}
	for _, c := range []struct {
		changes []string
		want    drillverdict.Verdict
		says    string
	}{
		{using("model: m, regions: [a], share: 0.33"), drillverdict.Fails, "the thing x runs only in `a`"},
		{using("model: m, regions: [c], share: 0.33"), drillverdict.Fails, "--accept x"},
		{using("model: m, regions: [c], share: 0.33", accept...), drillverdict.Survives, "does not know that a single copy of `m` is accepted"},
		{using("model: m, regions: [c]", append(accept, "rate: 4", "rate: 9.6")...), drillverdict.Fails, "can complete 8.0"},
		{using("model: m, regions: [a, c], share: 0.33"), drillverdict.Survives, "What if judges the recorded peak"},
		{using("model: m, regions: [a, c], share: 0.95"), drillverdict.Fails, "the pods of the thing x can complete 4.0"},
		{using("model: m, regions: []"), drillverdict.Unproven, "no region in service has now"},
		{using("model: x, regions: [b]"), drillverdict.Fails, "the thing x runs only in `b`"},
		{using("model: x, regions: [a, b]"), drillverdict.Unproven, "no load for it"},
		{using("model: x, regions: [a, b]", accept...), drillverdict.Survives, "the thing x is left out"},
		{[]string{"recorded: {", "recorded: {left_out: [old agents], "}, drillverdict.Unproven, "old agents"},
		{[]string{"load: [", "accept: [lone]\nload: [{model: lone, rate: 1}, "}, drillverdict.Survives, "the model `lone`"},
	} {
		d := parse(t, drillText, c.changes...)
		var s Sizer
		runs, err := s.run(t.Context(), d, 1)
		if err != nil {
			t.Fatal(err)
		}
		once, err := s.Judge(t.Context(), d, runs, time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range []*drillverdict.Answer{once, size(t, d, 1)} {
			if text := fmt.Sprintf("%+v", *found); found.Verdict != c.want || !strings.Contains(text, c.says) {
				t.Errorf("%q: want %s and %q, got %s", c.changes, c.want, c.says, text)
			}
		}
	}
}

func TestPodsGoWhereTheyAreNeeded(t *testing.T) {
	caches := func(tokens, inA string) []string {
		sizes := "[{region: a, tokens: " + inA + "}, {region: b, tokens: 1000}, {region: c, tokens: 1000}]"
		return []string{"rate: 4", "rate: 2", "ttft_p50", "context_tokens: " + tokens + ", caches: " + sizes + ", ttft_p50"}
	}
	for want, changes := range map[string][]string{
		"survives [2 2 2]": caches("3000", "1000"),
		"fails [3 3 3]":    caches("5100", "1000"),
		"fails [6 3 3]":    caches("5100", "500"),
		"fails [3 1 3]":    using("model: m, regions: [a, c], share: 0.95"),
	} {
		found := size(t, parse(t, drillText, changes...), 1)
		var needed []int
		for _, p := range found.Models[0].Pods {
			needed = append(needed, p.Needed)
		}
		if fmt.Sprint(found.Verdict, " ", needed) != want {
			t.Errorf("want %s, got %s", want, found)
		}
	}
}

func TestAcceptingAnUnknownNameIsAnError(t *testing.T) {
	d := parse(t, drillText, using("model: m, regions: [a]", "for: 50s", "accept: [y]\nfor: 50s")...)
	if err := CheckAccepted(d); !strings.Contains(fmt.Sprint(err), "the drill has: x") {
		t.Errorf("got %v", err)
	}
}

func TestKeyThatAGameDayAcceptsIsNoError(t *testing.T) {
	d := parse(t, drillText, "for: 50s", "accept: ['key:web']\nfor: 50s")
	if err := CheckAccepted(d); err != nil {
		t.Error(err)
	}
}

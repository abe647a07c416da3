package accessfile

import (
	"crypto/sha256"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
)

func readSample(tb testing.TB) []byte {
	tb.Helper()
	text, err := os.ReadFile("testdata/access.yaml")
	if err != nil {
		tb.Fatal(err)
	}
	return text
}

func mustParse(t *testing.T, text string) *File {
	t.Helper()
	f, err := Parse("f", []byte(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return f
}

// noteFields records for each field below v whether it has ever been set.
func noteFields(v reflect.Value, path string, isSet map[string]bool) {
	isSet[path] = isSet[path] || !v.IsZero()
	if v.Kind() == reflect.Slice {
		for i := range v.Len() {
			noteFields(v.Index(i), path, isSet)
		}
	}
	if v.Kind() == reflect.Struct {
		for field, value := range v.Fields() {
			if field.IsExported() {
				noteFields(value, path+"."+field.Name, isSet)
			}
		}
	}
}

// A field that the file lacked would be reset by every rhumb apply.
func TestTheFileCarriesEveryField(t *testing.T) {
	notSettings := []string{"key.Unpeppered", "key.FromFile", "key.Previous", "key.Pruned", "route.Synonym", "model"} // a model has only its name
	state := mustParse(t, string(readSample(t))).state
	isSet := map[string]bool{}
	for ref, record := range state {
		noteFields(reflect.ValueOf(record), ref.Kind, isSet)
	}
	for path, set := range isSet {
		if !set && !slices.ContainsFunc(notSettings, func(name string) bool { return strings.HasPrefix(path+".", name+".") }) {
			t.Errorf("%s is never set; add it to Parse, Format and testdata/access.yaml", path)
		}
	}
	if again := mustParse(t, Format(state)).state; !reflect.DeepEqual(again, state) {
		t.Errorf("Format loses settings:\n got %v\nwant %v", again, state)
	}
}

func TestProblemsHaveALineAndARemedy(t *testing.T) {
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte("sk-secret")))
	for text, want := range map[string]string{
		"# nothing":          "f:1: has no keys, teams, prices, routes, only_models or zone; start from",
		"only_models: [a b]": `f:1: only_models[0]: "a b" is not a valid model name`,
		"zone:\n  names:\n  - {name: chat, policy: near}":       `f:3: zone.names[0].policy: there is no policy "near"`,
		"zone:\n  names: [{name: chat}, {name: CHAT}]":          `f:2: zone.names[1].name: "chat" is already the name of zone.names[0]`,
		"zone:\n  networks: [{cidr: 10.0.0.0/28, country: DE}]": "f:2: zone.networks[0].cidr: 10.0.0.0/28 is longer than /24",
		"zone: {names: [{name: chat, only: []}]}":               "f:1: zone.names[0].only: is empty",
		"keys:\n- id: a\n  models: [a b]":                       `f:3: keys[0].models: "a b" is not a valid model name`,
		"prices:\n- {model: ｍ, input: 1, output: 1}":            `f:2: prices[0].model: "\uff4d" is not a valid model name`,
		"keys:":                                                                     "f:1: keys: has no value",
		"keys:\n- id: a\n  modles: [m]":                                             "f:3: keys[0].modles: no such key; did you mean models?",
		"keys:\n- id: a\n- id: a":                                                   `f:3: keys[1]: the key "a" is already on line 2; keep one`,
		"keys:\n- id: a\n  models: []":                                              "f:3: keys[0].models: is empty or 0",
		"keys:\n- id: a\n  team: ''":                                                "f:3: keys[0].team: is empty or 0",
		"keys:\n- id: a\n  sha256: ''":                                              "f:3: keys[0].sha256: is empty or 0",
		"keys:\n- id: a\n  limits: {budget: 0}":                                     "f:3: keys[0].limits.budget: is empty or 0",
		"keys:\n- id: a\n  sha256: sk-secret":                                       "f:3: keys[0].sha256: is not a hash",
		"keys:\n- id: a\n  hash: " + hash:                                           "f:3: keys[0].hash: belongs in a gateway's keys file",
		"keys:\n- id: a\n  expires: 90d":                                            "f:3: keys[0].expires:",
		"teams: [{name: lab}]\nkeys:\n- id: a\n  team: lap":                         `f:4: keys[0].team: there is no team "lap"; did you mean lab?`,
		"prices:\n- {model: m, input: 1}":                                           "f:2: prices[0]: a price needs both",
		"prices:\n- {model: m, input: 0,20, output: 1}":                             "f:2: prices[0].20: no such key; a comma ends a value",
		"keys:\n- id: a\n  budget: 5":                                               "f:3: keys[0].budget: no such key; it may belong under limits or user_limits;",
		"keys:\n- id: a\n  sha256: " + hash + "  -":                                 "sha256sum | cut -c-64",
		"routes:\n- name: r":                                                        "f:2: routes[0]: the route leads nowhere",
		"routes:\n- name: r\n  split:\n  - {model: a, weight: 1}\n  - model: b":     "f:5: routes[0].split[1].weight: is missing",
		fmt.Sprintf("keys:\n- {id: a, sha256: %x}", sha256.Sum256(nil)):             "f:2: keys[0].sha256: this is the hash of an empty token",
		fmt.Sprintf("keys:\n- {id: a, sha256: %s}\n- {id: b, sha256: %[1]s}", hash): "f:3: keys[1].sha256: is the token of the key a",
	} {
		f, err := Parse("f", []byte(text))
		if err == nil {
			_, err = f.Plan(&access.Snapshot{State: access.State{}}, false)
		}
		if got := fmt.Sprint(err); !strings.Contains(got, want) || !strings.Contains(got, "; ") || strings.Contains(got, "sk-secret") {
			t.Errorf("%q:\n got %s\nwant %s", text, got, want)
		}
	}
}

func TestARunCanStopAfterAnyEdit(t *testing.T) {
	const before = "teams: [{name: a}]\nprices: [{model: a, input: 1, output: 1}]\nroutes: [{name: r, model: a}]\nkeys: [{id: k, team: a}, {id: x, team: a}]"
	const after = "teams: [{name: b}]\nprices: [{model: b, input: 1, output: 2}]\nroutes: [{name: q, model: b}]\nkeys: [{id: k, team: b}]"
	want := []string{
		"+ team b", "+ price b: cached 1, input 1, output 2", "- route r", "+ route q: model b", "- key x", "~ key k: team a -> b", "- price a", "- team a",
	}
	store := &access.Snapshot{State: mustParse(t, before).state}
	for done := range len(want) + 1 {
		plan, err := mustParse(t, after).Plan(store, true)
		if err != nil || fmt.Sprint(plan.Differences) != fmt.Sprint(want[done:]) {
			t.Fatalf("after %d edits: %v, %v", done, plan, err)
		}
		for _, e := range plan.Edits[:min(1, len(plan.Edits))] {
			if store.State[e.Ref] = e.Record; e.Record == nil {
				delete(store.State, e.Ref)
			}
		}
	}
}

// No order of edits offers all models, or leaves a name without its policy.
func TestRulesAreRemovedLast(t *testing.T) {
	const file = "only_models: [%[1]s]\nzone: {names: [{name: %[1]s, policy: %[1]s}], policies: [{name: %[1]s, kind: latency, to: [{region: eu}]}]}"
	plan, err := mustParse(t, fmt.Sprintf(file, "b")).Plan(&access.Snapshot{State: mustParse(t, fmt.Sprintf(file, "a")).state}, true)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range plan.Edits {
		got = append(got, e.String())
	}
	if want := []string{"model b", "policy b", "name b", "name a", "policy a", "model a"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(readSample(f))
	f.Add([]byte(`{"keys":[{"id":"a","models":["m"]}],"prices":[{"model":"m","input":1.125,"output":0}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		file, err := Parse("f", text)
		if err != nil {
			return
		}
		if again := mustParse(t, Format(file.state)); !reflect.DeepEqual(again.state, file.state) {
			t.Errorf("got %v, want %v", again.state, file.state)
		}
	})
}

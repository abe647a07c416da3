// Package podsfile reads the file that lists a region's pods, for discovery of type
// file. Like the configuration reader, it rejects unknown keys and invalid values.
package podsfile

import (
	"fmt"
	"regexp"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// file is the YAML schema.
type file struct {
	Pods []entry `mapstructure:"pods"`
}

// Sample implements [strict.Sampler], for a file that is a plain list of addresses or one of Prometheus's targets.
func (file) Sample() string {
	return "a list under the key pods, with a name and an address for each: pods: [{name: pod-1, http: 10.0.0.1:8000}]"
}

// entry is one pod. See [Addresses] for the form of its addresses.
type entry struct {
	Name    string `mapstructure:"name"`
	HTTP    string `mapstructure:"http"`
	GRPC    string `mapstructure:"grpc"`
	OpenAI  string `mapstructure:"openai"`
	Metrics string `mapstructure:"metrics"`
	// Models defaults to those that the pod lists, and Slots to each model's slots.
	Models []string `mapstructure:"models"`
	Slots  int      `mapstructure:"slots"`
	// Terminating drains the pod.
	Terminating bool `mapstructure:"terminating"`
}

// Rules holds the constraints that the agent's configuration puts on pods.
type Rules struct {
	// Most is the highest slot count allowed.
	Most int
}

// Models returns the models of a pod that names the given ones. A pod that names none has whatever it lists.
func Models(names []string, slots int) (models []core.PodModel) {
	if len(names) == 0 {
		names = []string{string(core.AnyModel)}
	}
	for _, name := range names {
		models = append(models, core.PodModel{Name: core.ModelName(name), Slots: slots})
	}
	return models
}

// Decode parses a pods file in YAML or JSON. The error is [strict.Problems].
func (r Rules) Decode(path string, text []byte) ([]core.Pod, error) {
	var f file
	doc := strict.Read(path, text, &f)
	if !doc.Has("pods") && !doc.Tainted("pods") {
		doc.Fail(1, "pods", "is missing", `list the pods: - {name: pod-1, http: 10.0.0.1:8000}, or write "pods: []" if there are none`)
	}
	out := make([]core.Pod, 0, len(f.Pods))
	names, addresses := map[string]int{}, map[string]int{}
	for i, e := range f.Pods {
		c := &entryChecker{doc: doc, at: fmt.Sprintf("pods[%d]", i)}
		p := c.pod(e, r)
		if first, duplicate := names[e.Name]; duplicate {
			c.fail("name", fmt.Sprintf("%q is already the name of pods[%d]", e.Name, first), "name each pod differently")
		}
		if first, duplicate := addresses[c.server]; duplicate && c.server != "" {
			c.fail(c.serverKey, fmt.Sprintf("%s is already the address of pods[%d]", c.server, first), "list each server once, with all of its models")
		}
		names[e.Name], addresses[c.server] = i, i
		out = append(out, p)
	}
	if err := doc.Err(); err != nil {
		return nil, err
	}
	return out, nil
}

// entryChecker validates one entry.
type entryChecker struct {
	doc *strict.Document
	at  string

	serverKey, server string // see Addresses.Parse
}

func (c *entryChecker) fail(key, what, remedy string) {
	if path := strict.Join(c.at, key); !c.doc.Tainted(path) { // tainted paths were already reported
		c.doc.Fail(c.doc.Line(path), path, what, remedy)
	}
}

func (c *entryChecker) pod(e entry, r Rules) core.Pod {
	if !nameShape().MatchString(e.Name) {
		c.fail("name", fmt.Sprintf("%q is not a valid pod name", e.Name), "use at most 253 characters from a-z, A-Z, 0-9, '.', '_', '/' and '-'")
	}
	p := core.Pod{ID: core.PodID(e.Name), Terminating: e.Terminating}
	c.serverKey, c.server = Addresses{e.HTTP, e.GRPC, e.OpenAI, e.Metrics}.Parse(&p, c.fail)
	seen := map[string]bool{}
	for i, m := range e.Models {
		switch key := fmt.Sprintf("models[%d]", i); {
		case !core.ModelName(m).Valid():
			c.fail(key, fmt.Sprintf("%q is not a valid model name", m), "write the engine's name for the model")
		case seen[m]:
			c.fail(key, fmt.Sprintf("%q is listed twice", m), "remove one")
		}
		seen[m] = true
	}
	if e.Slots < 0 || e.Slots > r.Most {
		c.fail("slots", fmt.Sprintf("%d is out of range", e.Slots), fmt.Sprintf("write a value from 0 to %d", r.Most))
	}
	p.Models = Models(e.Models, e.Slots)
	return p
}

// nameShape matches a pod name. It allows a slash, as in namespace/name.
var nameShape = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w./-]{1,253}$`) })

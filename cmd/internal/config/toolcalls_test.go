package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestToolCalls(t *testing.T) {
	const file = `agent:
  listen: ["127.0.0.1:8080"]
  models: [{name: llama, tool_calls: %q}]
  discovery: [{type: static, pods: [{name: p, http: "192.0.2.2:8000"}]}]
`
	for value, whole := range map[string]bool{"": false, "stream": false, "Whole": true} {
		c, err := Parse("rhumb.yaml", fmt.Appendf(nil, file, value), Source{SkipFiles: true})
		if err != nil {
			t.Fatal(err)
		}
		if o, err := c.AgentOptions(time.Now()); err != nil || o.Models[0].Route.WholeCalls != whole {
			t.Errorf("%q: got %+v, %v", value, o.Models, err)
		}
	}
	if _, err := Parse("rhumb.yaml", fmt.Appendf(nil, file, "all"), Source{SkipFiles: true}); err == nil || !strings.Contains(err.Error(), "tool_calls") {
		t.Errorf("an unknown value gives %v", err)
	}
}

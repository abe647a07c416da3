package discovery_test

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

func FuzzFragment(f *testing.F) {
	for fragment, want := range map[string]string{
		"engine=vllm&serve_as=org/a+b": "vllm,,org/a+b",
		"serve_as=ensemble=llama":      ",ensemble,llama",
		"engine=secret":                "", "engine=": "", "serve_as==a": "", "serve_as=a=b=c": "", "serve_as=*": "", "serve_as=a&serve_as=b": "", "secret": "",
	} {
		f.Add(fragment)
		switch p, err := discovery.ParseURL("http://192.0.2.1#" + fragment); {
		case err == nil && p.Engine+","+string(p.OwnName+","+p.ServeAs) == want:
		case err == nil, want != "", strings.Contains(err.Error(), "secret"):
			f.Errorf("%s: got %+v, %v", fragment, p, err)
		}
	}
	f.Fuzz(func(t *testing.T, fragment string) {
		p, err := discovery.ParseURL("http://192.0.2.1#" + fragment)
		if err != nil {
			return
		}
		hasBadName := p.ServeAs != "" && !p.ServeAs.Valid()
		if err := discovery.Validate([]core.Pod{p}); err != nil || hasBadName {
			t.Errorf("accepted %+v: %v", p, err)
		}
	})
}

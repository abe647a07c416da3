package podsfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestAddresses(t *testing.T) {
	for _, c := range []struct {
		Addresses
		want string // the server, Host, TLS, Path and BasicAuth, or the error
	}{
		{Addresses{HTTP: "[fd00::1]:8000"}, `[fd00::1]:8000 "" false`},
		{Addresses{HTTP: "localhost:8000", GRPC: "LOCALHOST:8001"}, `localhost:8000 "localhost" false`},
		{Addresses{OpenAI: "https://llm.example.com/v1/", Metrics: "https://llm.example.com/metrics"}, `llm.example.com:443 "llm.example.com" true`},
		{Addresses{HTTP: "http://10.0.0.1"}, `10.0.0.1:80 "" false`},
		{Addresses{HTTP: "app_llm_1:80", OpenAI: "http://app_llm_1"}, `app_llm_1:80 "app_llm_1" false`},
		{Addresses{HTTP: "10.0.0.256:80"}, "is not the address of a pod"},
		{Addresses{HTTP: "gpu"}, "is not the address of a pod"},
		{Addresses{HTTP: "http://gpu/api"}, `gpu:80/api "gpu" false/api`},
		{Addresses{OpenAI: "https://gpu/openai/v1/"}, `gpu:443/openai "gpu" true/openai`},
		{Addresses{HTTP: "http://gpu/a", OpenAI: "http://gpu:9000/b/v1"}, "different paths"},
		{Addresses{HTTP: "http://gpu/a/../b"}, "is not the address of a pod"},
		{Addresses{HTTP: "gpu:80", GRPC: "http://gpu:81/api"}, "is not the address of a pod"},
		{Addresses{HTTP: "ftp://gpu:21"}, "is not the address of a pod"},
		{Addresses{HTTP: "http://u:secret@gpu"}, `gpu:80 "gpu" falsedTpzZWNyZXQ=`},
		{Addresses{HTTP: "http://u:1/secret@gpu"}, "http: has a query, or is not a valid URL"},
		{Addresses{HTTP: "http://u:secret@gpu", OpenAI: "http://u:other@gpu:81"}, "different users or passwords"},
		{Addresses{HTTP: "a:1", Metrics: "b:2"}, "metrics: the pod already has the host name a"},
		{Addresses{HTTP: "https://a", Metrics: "http://a:2"}, "both http and https"},
		{Addresses{GRPC: "a:80", OpenAI: "http://a"}, "openai: a:80 is also the grpc address"},
	} {
		var p core.Pod
		got := ""
		_, server := c.Parse(&p, func(key, what, _ string) { got += key + ": " + what })
		if got == "" {
			got = fmt.Sprintf("%s %q %t%s%s", server, p.Host, p.TLS, p.Path, p.BasicAuth)
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "secret") {
			t.Errorf("%+v: got %s, want %s", c.Addresses, got, c.want)
		}
	}
}

func TestOnlyALoneURLHasItsOtherPortsFound(t *testing.T) {
	for addresses, want := range map[Addresses]bool{
		{HTTP: "http://gpu:8000"}:                   true,
		{HTTP: "gpu:8000"}:                          false,
		{OpenAI: "http://gpu:8000"}:                 false,
		{HTTP: "http://gpu:8000", GRPC: "gpu:9001"}: false,
	} {
		var p core.Pod
		addresses.Parse(&p, func(key, what, _ string) { t.Error(key, what) })
		if p.FindPorts != want {
			t.Errorf("%+v: FindPorts is %t", addresses, p.FindPorts)
		}
	}
}

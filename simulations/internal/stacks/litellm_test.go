package stacks

import (
	"context"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

const (
	liteLLMURL = "http://" + providerIP + ":4000"
	// Without drop_params, LiteLLM refuses the parameters that it does not know the model to have. It must know the
	// name for that, which llama-server ignores.
	liteLLMConfig = `
model_list: [{model_name: llama, litellm_params: {model: openai/gpt-4o-mini, api_base: "http://%s:8000/v1", api_key: none}}]
litellm_settings: {drop_params: false}
`
	liteLLMProvider = "\n  providers: [{name: acme, url: " + liteLLMURL + "/v1, credential_file: provider.key, models: [{name: llama}], drop: []}]\n"
	refusedField    = "reasoning_effort"
)

// TestLiteLLM finds a field that LiteLLM refuses while the pods still serve, drops it, and then loses the pods.
func TestLiteLLM(t *testing.T) {
	if *rhumb == "" {
		t.Skip("run make suite NAME=stacks")
	}
	f := startFleetWithProvider(t, liteLLMProvider, &region{name: "paris", location: "aws/eu-west-3"}, &region{name: "dublin", location: "aws/eu-west-1"})
	f.startLiteLLM()
	if got := f.chatWithField(t.Context(), 0); got != "200 paris" {
		t.Fatalf("with pods: %s", got)
	}
	out, err := f.ask("check", "backends")
	t.Log(out)
	if err == nil || strings.Count(out, "the field "+refusedField+" is refused") != len(f.regions) || !strings.Contains(out, "paid requests") {
		t.Fatalf("the check did not name the field in each region: %v", err)
	}
	for _, r := range f.regions {
		f.write(r.name+".yaml", "%s", strings.Replace(f.file(r.name+".yaml"), "drop: []", "drop: ["+refusedField+"]", 1))
		_, err := r.agent.Signal(syscall.SIGHUP, false)
		f.must(err)
	}
	rhumbtest.Eventually(t, patience, func() bool {
		_, err := f.ask("check", "backends")
		return err == nil
	}, "the check passes")
	for _, r := range f.regions {
		r.pod.Crash()
	}
	f.expectOnly("as the pods die", "200 acme", 40, f.chatWithField, 2*len(f.regions))
	for command, want := range map[string]string{"status": `acme +llama +\S+ +serving +400`, "usage": `PROVIDER`} {
		rhumbtest.Eventually(t, patience, func() bool {
			out, _ = f.ask(command)
			return regexp.MustCompile(want).MatchString(out)
		}, command+" shows the provider")
		t.Log(out)
	}
	f.must(f.cluster.PollExit())
}

func (f *fleet) startLiteLLM() {
	f.write("litellm.yaml", liteLLMConfig, providerIP)
	env, _ := process.Find("env")
	server := f.cluster.Process("litellm", env, "LITELLM_LOCAL_MODEL_COST_MAP=True", "LITELLM_LOCAL_ANTHROPIC_BETA_HEADERS=True",
		"LITELLM_MASTER_KEY=sk-operator", filepath.Join(*llamaTools, "litellm/bin/litellm"),
		"--config", f.cluster.Path("litellm.yaml"), "--host", providerIP, "--port", "4000", "--telemetry", "False")
	f.all = append(f.all, server)
	f.must(server.Start())
	rhumbtest.Eventually(f, 5*patience, func() bool {
		f.must(f.cluster.PollExit())
		health, _ := get(f.Context(), liteLLMURL+"/health/liveliness")
		return strings.Contains(health, "alive")
	}, "LiteLLM has started")
}

// ask returns all output of a command that is sent to the director.
func (f *fleet) ask(args ...string) (string, error) {
	out, err := exec.CommandContext(f.Context(), *rhumb, append(args, "--admin", directorIP+":8088")...).CombinedOutput()
	return string(out), err
}

// chatWithField is like chat. Successive clients use each region, first with streams and then without.
func (f *fleet) chatWithField(ctx context.Context, client int) string {
	return f.chat(ctx, f.regions[client%len(f.regions)].url(), "paid", client < len(f.regions), "20s", `"`+refusedField+`":"low",`)
}

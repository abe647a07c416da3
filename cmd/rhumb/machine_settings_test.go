package main

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
)

const (
	ownFile        = "state/member/agent.own.yaml"
	machineConfig  = "etc/serve.yaml"
	configuredText = `# The operator's comment.
admin: {listen: "127.0.0.1:8488"}
agent:
  Only-Models: [llama]
  models: [{name: llama, slots: 3}]
  routes: [{name: from-file, model: llama}]
  discovery: [{type: static, pods: [{name: spare, http: "127.0.0.1:8000"}]}]
  providers: [{name: hosted, url: "https://192.0.2.99/v1", Credential-File: hosted.key, models: [{name: llama}]}]
`
)

// configure restarts the gateway with settings from a file, its own file, a variable and flags.
func (i *testInstallation) configure() {
	i.halt()
	writeText(i.t, machineConfig, configuredText)
	writeText(i.t, "etc/serve.own.yaml", "agent: {limits: {queue: 7}}\n")
	writeText(i.t, "etc/hosted.key", "the-key\n")
	i.t.Setenv("RHUMB_AGENT_LIMITS_CONNECTIONS", "1234")
	i.t.Setenv("RHUMB_AGENT_EXTRA_PATHS", "/v1/first,/v1/second")
	i.kind.command = defaultServe.command + " --config " + machineConfig + " --cache-overflow ignore --require-keys --allow-host llm.example"
	i.launch()
	i.expectStatus(i.token, http.StatusOK)
	i.halt()
	i.must(os.Unsetenv("RHUMB_AGENT_LIMITS_CONNECTIONS"))
	i.must(os.Unsetenv("RHUMB_AGENT_EXTRA_PATHS"))
}

// expectConfigured checks that a configuration has the settings of configure.
func (i *testInstallation) expectConfigured(file string) {
	i.t.Helper()
	cfg, err := config.Load(file, config.Source{})
	i.must(err)
	a := cfg.Agent
	got := fmt.Sprintln(a.OnlyModels, a.Models[0].Slots, a.Routes[0].Name, a.Discovery[len(a.Discovery)-1].Pods[0].Name, a.Providers[0].CredentialFile,
		a.Limits.Queue, a.Limits.Connections, a.ExtraPaths, a.CacheOverflow)
	if want := "[llama] 3 from-file spare " + absolute("etc/hosted.key") + " 7 1234 [/v1/first /v1/second] ignore\n"; got != want {
		i.t.Errorf("%s has\n%swant\n%s", file, got, want)
	}
}

func (i *testInstallation) expectFile(file, want string) {
	i.t.Helper()
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		i.t.Errorf("%s has %q, want %q: %v", file, got, want, err)
	}
}

// invite starts a command that invites the machine, and returns it with the command that joins.
func (i *testInstallation) invite(line string) (inviter *testProcess, join string) {
	inviter = i.spawn(i.first(), line+" --advertise "+i.first().addr.String())
	return inviter, "join " + i.awaitInvitation(inviter, i.first())
}

func (i *testInstallation) inviteToNewFleet(flags string) (inviter *testProcess, join string) {
	i.kind, i.founded = joinedMachine, time.Now()
	return i.invite("init --invite --zone inference.test" + i.first().initFlags() + flags)
}

func TestARestoreReturnsAGatewaysSettings(t *testing.T) {
	withInstallation(t, "serve", defaultServe, func(i *testInstallation) {
		i.configure()
		i.do("backup saved.zip")
		i.loseAll()
		i.provision()
		writeText(i.t, "etc/hosted.key", "the-key\n")
		const command = "serve --config %s --allow-host llm.example --require-keys=true"
		i.kind.command = fmt.Sprintf(command, absolute("state/restored.yaml"))
		i.expectText(i.do("restore saved.zip").stderr, "run: rhumb "+i.kind.command)
		i.expectFile(machineConfig, configuredText)
		i.expectConfigured("state/restored.yaml")

		const edited = "agent: {}\n"
		writeText(i.t, machineConfig, edited)
		i.expectText(i.do("restore saved.zip").stderr, "warning: "+absolute(machineConfig)+" differs")
		i.expectFile(machineConfig, edited)
		i.expectFile(machineConfig+".new", configuredText)
		i.expectWhole()
	})
}

func TestABackupNamesTheSettingsThatItLacks(t *testing.T) {
	withInstallation(t, "serve", defaultServe, func(i *testInstallation) {
		i.configure()
		i.remove(machineConfig)
		i.expectText(i.do("backup saved.zip").stderr, "some settings are not included: open "+absolute(machineConfig))
		i.remove("state/launch.json")
		i.expectText(i.do("backup saved.zip").stderr, "no settings are included")
		i.loseAll()
		i.expectText(i.do("restore saved.zip").stderr, "the backup has no settings")
	})
}

func TestAMachineKeepsItsSettingsInAFleet(t *testing.T) {
	withInstallation(t, "serve", defaultServe, func(i *testInstallation) {
		i.configure()
		inviter, join := i.inviteToNewFleet("")
		i.must(os.Rename(machineConfig, "elsewhere"))
		i.expectText(i.run(i.first(), join).stderr, "read the settings of rhumb serve")
		i.must(os.Rename("elsewhere", machineConfig))
		i.expectText(i.do(join).stdout, "replace these settings of rhumb serve: admin\n")
		i.mustEnd(inviter)
		i.expectConfigured("state/member/agent.yaml")
		i.expectWhole()
		i.expectText(i.do("status pods").stdout, "backend-0")

		const director = "log: {level: warn}\n"
		writeText(i.t, "state/member/director.own.yaml", director)
		i.do("backup saved.zip")
		i.loseAll()
		inviter, join = i.invite("restore saved.zip")
		i.expectText(i.run(i.first(), join).stderr, "hosted.key does not exist")
		i.provision()
		writeText(i.t, "etc/hosted.key", "the-key\n")
		i.do(join)
		i.mustEnd(inviter)
		i.expectConfigured("state/member/agent.yaml")
		i.expectFile("state/member/director.own.yaml", director)
		i.expectWhole()
		i.expectText(i.do("status pods").stdout, "backend-0")

		const edited = "agent: {linger: 1s}\n"
		writeText(i.t, ownFile, edited)
		i.expectText(i.do("restore saved.zip").stderr, "agent.own.yaml differs")
		i.expectFile(ownFile, edited)
	})
}

func TestAJoinReplacesNoOwnSettings(t *testing.T) {
	withInstallation(t, "serve", defaultServe, func(i *testInstallation) {
		i.configure()
		const own = "agent: {linger: 1s}\n"
		i.must(os.Mkdir("state/member", 0o700))
		writeText(i.t, ownFile, own)
		inviter, join := i.inviteToNewFleet("")
		r := i.run(i.first(), join+" --backend "+engineURL)
		i.mustEnd(inviter)
		if r.code != exitFailed || !strings.Contains(r.stdout, "merged agent.own.yaml.new") || !strings.Contains(r.stdout, "--backend replaces "+holdingEngineURL) {
			i.t.Errorf("the join: %v", r)
		}
		i.expectFile(ownFile, own)
		i.must(os.Rename(ownFile+".new", ownFile))
		i.expectConfigured("state/member/agent.yaml")
	})
}

func TestASettingOfOneModelHidesNoneInAFleet(t *testing.T) {
	for name, c := range map[string]struct{ settings, initFlags string }{
		"from rhumb serve": {"agent: {models: [{name: llama, slots: 4}]}", ""},
		"from rhumb init":  {"agent: {}", " --model llama,host=chat"},
	} {
		withInstallation(t, name, defaultServe, func(i *testInstallation) {
			i.halt()
			i.serveModels(i.first(), []string{"llama", "embed"})
			writeText(i.t, machineConfig, c.settings)
			i.kind.command = "serve --config " + machineConfig + " --backend " + modelsEngineURL
			i.launch()
			inviter, join := i.inviteToNewFleet(c.initFlags)
			i.do(join)
			i.mustEnd(inviter)
			i.halt()
			i.launch()
			client := i.clientOn(i.first())
			defer client.CloseIdleConnections()
			for _, model := range []string{"llama", "embed"} {
				if res, body := i.send(client, http.MethodPost, "https://127.0.0.1:443/v1/completions", i.token, `{"prompt":"a","model":"`+model+`"}`); res.StatusCode != http.StatusOK {
					i.t.Errorf("%s gets %s", model, body)
				}
			}
		})
	}
}

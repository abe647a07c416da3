package main

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// withTutorialFleet runs a test on three joined machines in virtual time. Only the last has no director.
func withTutorialFleet(t *testing.T, test func(l *lifecycle, us, eu, jp *testMachine)) {
	t.Helper()
	prepareLifecycles(t)
	virtualtime.Test(t, func(t *testing.T) {
		l := newLifecycle(t, 1)
		us, eu, jp := l.machines[0], l.machines[1], l.machines[2]
		eu.director = "ns2"
		jp.director = ""
		l.admit("init --invite --zone inference.test"+us.initFlags()+eu.initFlags()+jp.initFlags(), l.machines...)
		l.members = l.machines
		l.founded = time.Now()
		l.boot(l.machines...)
		test(l, us, eu, jp)
	})
}

func (l *lifecycle) boot(machines ...*testMachine) {
	for _, m := range machines {
		l.start(m)
	}
	<-time.After(15 * time.Second)
}

func (l *lifecycle) newToken(m *testMachine, id string) string {
	return strings.TrimSpace(l.mustRun(m, "keys create "+id).stdout)
}

func (l *lifecycle) expectStatus(token string, want int, machines ...*testMachine) {
	l.t.Helper()
	for _, m := range machines {
		client := l.clientOn(m)
		if got := l.tryToken(client, token).status; got != want {
			l.t.Errorf("%s responds with %d, want %d", m.region, got, want)
		}
		client.CloseIdleConnections()
	}
}

func (l *lifecycle) expectOutput(m *testMachine, line string, code int, want string) {
	l.t.Helper()
	if r := l.run(m, line); r.code != code || !strings.Contains(r.String(), want) {
		l.t.Fatalf("rhumb %s: want exit %d and %q, got %v", line, code, want, r)
	}
}

func (l *lifecycle) editFile(file string, edit func(text string) string) {
	l.must(os.WriteFile(file, []byte(edit(l.fileText(file))), 0o600))
}

func (l *lifecycle) fileText(file string) string {
	text, err := os.ReadFile(file)
	l.must(err)
	return string(text)
}

func joinLine(inviter *testProcess, m *testMachine) string {
	return "join " + regexp.MustCompile(m.region+`@\S+`).FindString(inviter.output.String())
}

func TestUntouchedFleetWorksAfterTwentyYears(t *testing.T) {
	withTutorialFleet(t, func(l *lifecycle, us, eu, _ *testMachine) {
		l.expectOutput(eu, "keys list", exitOK, "default")
		token := l.newToken(us, "app")
		l.stop(l.machines...)
		<-time.After(7300 * day)
		l.boot(l.machines...)
		l.expectStatus(token, http.StatusOK, l.machines...)
		l.expectOutput(us, "keys revoke app", exitOK, "applied in eu, jp, us")
		l.expectStatus(token, http.StatusUnauthorized, l.machines...)
		l.expectOutput(us, "renew", 1, "run rhumb invite eu jp ns1 ns2 us")
		l.expectOutput(us, "renew operator", exitOK, "operator.pem")
	})
}

func TestRecoveryKeepsKeysRoutesPricesAndBill(t *testing.T) {
	for name, hasDescription := range map[string]bool{"joined with this release": true, "joined with 0.6.0": false} {
		t.Run(name, func(t *testing.T) {
			withTutorialFleet(t, func(l *lifecycle, us, eu, jp *testMachine) { checkRecovery(l, us, eu, jp, hasDescription) })
		})
	}
}

func checkRecovery(l *lifecycle, us, eu, jp *testMachine, hasDescription bool) {
	kept := l.newToken(us, "kept")
	leaked := l.newToken(us, "leaked")
	l.mustRun(us, "routes set chat llama")
	l.mustRun(us, "prices set llama --input 300 --output 400")
	l.expectStatus(kept, http.StatusOK, l.machines...)
	<-time.After(20 * time.Second)
	bill := l.mustRun(us, "usage").stdout
	l.stop(eu)
	l.mustRun(us, "keys revoke leaked") // only jp will know
	l.loseDisks(us)
	l.must(os.Rename(home.DefaultFleetDir, "lost"))
	<-time.After(2 * time.Second)

	line := "init --recover --invite --advertise " + eu.addr.String()
	if hasDescription {
		line += " --remove us --remove ns1"
	} else {
		l.editFile(filepath.Join(eu.home, "member/join.json"), strings.NewReplacer(`"fleet"`, `"unknown"`).Replace)
		l.expectOutput(eu, line, exitUsage, "give --region and --director")
		line += eu.initFlags() + jp.initFlags()
	}
	inviter := l.spawn(eu, line)
	l.expectOutput(eu, joinLine(inviter, eu), 1, "use --recover")
	l.mustRun(eu, joinLine(inviter, eu)+" --recover")
	l.expectOutput(jp, joinLine(inviter, jp)+" --recover", 1, "stop rhumb run first")
	l.stop(jp)
	l.expectOutput(jp, joinLine(inviter, jp)+" --recover", 1, `the key "leaked"`)
	l.mustEnd(inviter)
	later := l.fileText(filepath.Join(jp.home, home.MemberName, home.UnrecoveredName))
	l.editFile("fleet/keys/changes.jsonl", func(text string) string { return text + later })
	inviter = l.spawn(eu, "invite jp") // at the remembered address
	l.mustRun(jp, joinLine(inviter, jp)+" --recover")
	l.mustEnd(inviter)
	l.boot(eu, jp)

	if got := l.mustRun(eu, "usage").stdout; got != bill || !strings.Contains(bill, "0.0021") {
		l.t.Errorf("the bill was\n%s\nand is\n%s", bill, got)
	}
	l.expectStatus(kept, http.StatusOK, eu, jp)
	l.expectStatus(leaked, http.StatusUnauthorized, eu, jp)
	l.expectOutput(eu, "routes list", exitOK, "chat")
	l.expectOutput(eu, "prices list", exitOK, "400")
	l.expectOutput(eu, "keys revoke kept --as lost/keys/operator", 1, "not issued by this fleet")
	l.expectOutput(eu, "keys revoke kept", exitOK, "applied in eu, jp")
	l.expectStatus(kept, http.StatusUnauthorized, eu, jp)
	if !home.IsAbsent("fleet/keys/api.token") {
		l.t.Error("the recovery has created an API key")
	}
}

func TestRecoveryRefusesAnUnrelatedFleet(t *testing.T) {
	withTutorialFleet(t, func(l *lifecycle, us, eu, _ *testMachine) {
		token := l.newToken(us, "app")
		l.stop(eu)
		inviter := l.spawn(us, "init --dir other --invite --zone inference.test --advertise "+us.addr.String()+eu.initFlags())
		l.expectOutput(eu, joinLine(inviter, eu)+" --recover", 1, "API keys would not work")
		l.mustEnd(inviter)
		l.boot(eu)
		l.expectStatus(token, http.StatusOK, eu)
	})
}

func TestMetricsPortOpensAndClosesWithoutARestart(t *testing.T) {
	withTutorialFleet(t, func(l *lifecycle, us, eu, _ *testMachine) {
		deliver := func(flag string) {
			l.mustRun(us, "init "+flag)
			l.admit("invite eu", eu)
			<-time.After(5 * time.Second)
		}
		deliver("--prometheus")
		token := strings.TrimSpace(l.fileText("fleet/prometheus/read.token"))
		client := l.clientOn(us)
		defer client.CloseIdleConnections()
		for port, metric := range map[string]string{":9089": "rhumb_agent_info", ":9088": "rhumb_director_region_state"} {
			target := eu.addr.String() + port
			if !strings.Contains(l.fileText("fleet/prometheus/prometheus.yml"), target) {
				l.t.Errorf("%s is no target", target)
			}
			for _, c := range []struct{ path, token, want string }{
				{"/metrics", token, metric}, {"/metrics", "", "Authorization: Bearer"}, {"/api/v1/coverage", token, "404"},
			} {
				if _, body := l.send(client, http.MethodGet, "https://"+target+c.path, c.token, ""); !strings.Contains(string(body), c.want) {
					l.t.Errorf("%s%s lacks %q: %.100s", target, c.path, c.want, body)
				}
			}
		}
		deliver("--prometheus=false")
		if _, err := l.network.dialerOf(us.addr)(l.t.Context(), "tcp", eu.addr.String()+":9089"); err == nil {
			l.t.Error("the port is still open")
		}
		l.mustRun(eu, "status")
	})
}

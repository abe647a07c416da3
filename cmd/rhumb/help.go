package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// helpGroups sorts the top-level commands in rhumb --help. Scripts find the lists by titles that end in "Commands:".
var helpGroups = []struct{ title, commands string }{
	{"First Commands:", "serve demo status"},
	{"Gateway Commands:", "keys teams prices routes apply export usage requests service restart backup restore"},
	{"Fleet Commands:", "invite join run init check changes retire agent director"},
	{"Traffic Commands:", "explain drain undrain weight pin unpin freeze unfreeze overrides"},
	{"Certificate and Secret Commands:", "keygen renew gossip"},
	{"Client Commands:", "connect"},
	{"Testing Commands:", "drill pod wan"},
	{"Other Available Commands:", "version"},
}

// examples holds the examples of the commands that do not set their own. A parent without one shows its subcommands' first,
// and any other command its name.
var examples = map[string][]string{
	"":                 {"serve --backend http://localhost:8080", "demo", "status"},
	"agent":            {"agent -c agent.yaml --set log.level=debug"},
	"director":         {"director -c director.yaml"},
	"check answers":    {"check answers api.example.com --host chat"},
	"check config":     {"check config agent.yaml", "check config director.yaml --skip-files --print"},
	"check delegation": {"check delegation --config director.yaml"},
	"check fleet":      {"check fleet --wait 5m"},
	"check regions":    {"check regions inference.example.com"},
	"demo":             {"demo", "demo --check"},
	"demo weather":     {"demo weather --delay 200ms --loss 5"},
	"drill check":      {"drill check outage.yaml"},
	"drill failover":   {"drill failover --runs 5"},
	"drill run":        {"drill run region-loss", "drill run flash-crowd --compare all --html report.html"},
	"drill show":       {"drill show region-loss > outage.yaml"},

	"explain":  {"explain 81.2.69.1 llama"},
	"drain":    {"drain eu-west --over 10m --wait 30m --reason upgrade --as alice"},
	"undrain":  {"undrain eu-west --as alice"},
	"weight":   {"weight eu-west 50 --expires 2h --reason canary --as alice"},
	"pin":      {"pin 203.0.113.0/24 eu-west --reason debugging --as alice"},
	"unpin":    {"unpin 203.0.113.0/24 --as alice"},
	"freeze":   {"freeze --expires 1h --reason incident --as alice"},
	"unfreeze": {"unfreeze --as alice"},

	"gossip key add":    {"gossip key add new.key"},
	"gossip key remove": {"gossip key remove KEY"},
	"gossip key use":    {"gossip key use KEY"},
	"gossip revoke":     {"gossip revoke revoked.pem"},
	"gossip revoked":    {"gossip revoked > revoked.pem"},
	"keygen director":   {"keygen director ns1"},
	"keygen dnssec":     {"keygen dnssec inference.example.com --out dnssec"},
	"keygen fleet":      {"keygen fleet --out keys"},
	"keygen gossip":     {"keygen gossip --out gossip.key"},
	"keygen key":        {"keygen key alice --keys keys.yaml --model llama,mistral --tokens-per-day 5M"},
	"keygen operator":   {"keygen operator alice"},
	"keygen pepper":     {"keygen pepper --out pepper"},
	"keygen region":     {"keygen region eu-west --endpoint https://eu-west.example.com=192.0.2.10"},
	"keygen revoke":     {"keygen revoke eu-west", "keygen revoke alice.pem"},
	"keys create":       {"keys create alice --tokens-per-day 5M", "keys create ci --model llama,mistral --expires 90d"},
	"keys expire":       {"keys expire alice 30d"},
	"keys revoke":       {"keys revoke alice"},

	"pod": {"pod --model llama,mistral --openai 127.0.0.1:9000"},

	"status":    {"status", "status --watch"},
	"version":   {"version -o json"},
	"wan cut":   {"wan cut us-east eu-west"},
	"wan exec":  {"wan exec us-east -- ip address"},
	"wan shape": {"wan shape us-east eu-west --delay 80ms --loss 1%"},
	"wan up":    {"wan up wan.yaml"},
}

// groupCommands puts the subcommands of root into helpGroups.
func groupCommands(root *cobra.Command) {
	for _, g := range helpGroups {
		for _, cmd := range root.Commands() {
			if slices.Contains(strings.Fields(g.commands), cmd.Name()) {
				cmd.GroupID = g.title
				if !root.ContainsGroup(g.title) {
					root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
				}
			}
		}
	}
	last := helpGroups[len(helpGroups)-1].title
	root.SetHelpCommandGroupID(last)
	root.SetCompletionCommandGroupID(last)
}

// addExamples gives cmd and its subcommands the examples that they lack.
func addExamples(cmd *cobra.Command) {
	var shown []string
	for _, sub := range cmd.Commands() {
		addExamples(sub)
		if first, _, _ := strings.Cut(sub.Example, "\n"); first != "" && !strings.HasSuffix(first, `\`) {
			shown = append(shown, first)
		}
	}
	if own := examples[strings.TrimSpace(strings.TrimPrefix(cmd.CommandPath(), "rhumb"))]; own != nil {
		shown = mapSlice(own, func(line string) string { return "  rhumb " + line })
	}
	cmd.Example = cmp.Or(cmd.Example, strings.Join(shown, "\n"), "  "+cmd.CommandPath())
}

package answer

import (
	"encoding/json"
	"fmt"
	"strings"
)

const (
	// loadClients is how many requests the load test keeps open in each region.
	loadClients = 256

	// risingArrivals prints a line for each request. The rate begins at one a second and rises by a tenth each second, so
	// that a pod's limit is found while few requests wait inside it, where users cannot overtake them.
	risingArrivals = `awk 'BEGIN { for (n = 10; ; n++) { print n; if (n < 999) system("sleep " 10 / n) } }'`

	// sendRequest makes the prompts differ from NONCE on, since more cache hits would make the pods seem faster than they are.
	sendRequest = `sed "s/NONCE/$$ $0/" "$body" | curl -fsS -o /dev/null -w "$region: status %{http_code}\n" ` +
		`-H "Authorization: Bearer $key" -H "Content-Type: application/json" -d @- "$url" || sleep 5`
)

// HowToProve returns the advice for measuring a model's pods in the given regions. prompt and output are the mean lengths of
// its users' requests, in tokens. The commands are the lines of one shell script.
func HowToProve(model string, regions []string, prompt, output int) Advice {
	return HowToProveCached(model, regions, prompt, 0, output, loadClients)
}

// HowToProveCached is like [HowToProve] for prompts of which so many tokens are usually cached. The test's prompts share
// that part, so that they do not evict the users' contexts. Such pods slow down long before they are full, so the caller
// chooses how many requests are open in each region.
func HowToProveCached(model string, regions []string, prompt, cached, output, clients int) Advice {
	seconds := loadSeconds(output)
	quoted := make([]string, len(regions))
	for i, region := range regions {
		quoted[i] = shellWord(region)
	}
	return Advice{
		Text: fmt.Sprintf("Fill the pods of %s in %s for %d seconds with this script. ", model, strings.Join(regions, ", "), seconds) +
			"Its key has low priority, so users go first and the test does not become the peak. " +
			"Choose a quiet time, because its prompts take cache memory, and autoscalers may count it. " +
			fmt.Sprintf("It keeps up to %d requests open in each region; if that proves too little, raise LOAD_CLIENTS. ", max(1, clients)) +
			"For a model without chat, as on Triton, set LOAD_PATH (such as /v2/models/NAME/infer) and LOAD_BODY (a file with a typical request).",
		Commands: []string{
			`( set -e; id=load-test-$(date +%s); chat=$(mktemp); trap 'rm "$chat"' EXIT`,
			writeChat(model, prompt, cached, output),
			fmt.Sprintf(`  key=$(rhumb keys create "$id" --priority low --expires %ds)`, 2*seconds),
			`  for region in ` + strings.Join(quoted, " ") + `; do`,
			`    url=${LOAD_URL:-$(rhumb status -o json | jq -r --arg id "$region" '.[] | select(.id == $id).addresses[0].endpoint // empty')}`,
			`    export key region body="${LOAD_BODY:-$chat}" url="${url:?set LOAD_URL to the URL of the gateway}${LOAD_PATH:-/v1/chat/completions}"`,
			`    ` + risingArrivals + ` |`,
			fmt.Sprintf(`      timeout %d xargs -n 1 -P "${LOAD_CLIENTS:-%d}" sh -c \`, seconds, max(1, clients)),
			`      ` + shellWord(sendRequest) + ` 2>&1 | sort | uniq -c &`,
			`  done; wait`,
			`  rhumb keys revoke "$id"`,
			`  rhumb drill export --since 7d > after-load-test.yaml )`,
		},
	}
}

// loadSeconds allows for the load to rise, for a director to read the requests, and for three responses of a slow pod.
func loadSeconds(output int) int {
	const rise, read, tokensPerSecond = 45, 25, 20
	return rise + read + 3*output/tokensPerSecond
}

// writeChat returns the command that writes a chat request with the given lengths to the file $chat.
func writeChat(model string, prompt, cached, output int) string {
	name, _ := json.Marshal(model) // a string cannot fail
	const request = `{messages: [{role: "user", content: (" the" * %d + " NONCE" + " the" * %d)}], model: %s, max_tokens: %d, ignore_eos: true, stream: true}`
	return `  jq -cn ` + shellWord(fmt.Sprintf(request, cached, max(1, prompt-cached), name, max(1, output))) + ` > "$chat"`
}

// shellWord quotes text for a POSIX shell.
func shellWord(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

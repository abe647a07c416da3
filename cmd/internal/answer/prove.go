package answer

import (
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/shell"
)

// loadClients is how many requests the load test keeps open in each region.
const loadClients = 256

// loadScript runs loadProgram with a key that ends even if the script is killed.
const loadScript = `( set -e; id=load-test-$(date +%%s)
key=$(rhumb keys create "$id" --priority low --expires %ds); trap 'rhumb keys revoke "$id"' EXIT
rhumb status -o json | KEY=$key python3 -c %s %s
rhumb drill export --since 7d > after-load-test.yaml )`

// loadProgram reads the fleet's status and sends the load. It is in Python because a curl process for each request takes
// enough CPU to delay a gateway on the same machine.
//
// Its clients increase by about a twentieth each second, so that a pod's limit is found while few requests wait inside it,
// where users cannot overtake them. A client stops at its first error. Prompts differ after their cached part, since more
// cache hits would make the pods seem faster than they are.
const loadProgram = `
import collections, json, os, ssl, sys, threading, time, urllib.request as http
(model, *regions), env, results, tls = sys.argv[1:], os.environ.get, [], ssl.create_default_context()
urls = {r["id"]: a["endpoint"] for r in json.load(sys.stdin) for a in r.get("addresses") or []}
urls = {r: env("LOAD_URL") or urls.get(r) or sys.exit("set LOAD_URL to the gateway of " + r) for r in regions}
body = env("LOAD_BODY") and open(env("LOAD_BODY"), "rb").read()
def chat():
  messages = [dict(role="user", content=" the" * %d + " " + os.urandom(4).hex() + " the" * %d)]
  return json.dumps(dict(model=model, messages=messages, max_tokens=%d, ignore_eos=True, stream=True)).encode()
def client(region, headers={"Authorization": "Bearer " + env("KEY"), "Content-Type": "application/json"}):
  try:
    while True:
      request = http.Request(urls[region] + env("LOAD_PATH", "/v1/chat/completions"), body or chat(), headers)
      http.urlopen(request, context=tls).read(); results.append(region + ": served")
  except Exception as error: results.append(f"{region}: {error}")
end, clients = time.time() + %d, int(env("LOAD_CLIENTS", %d))
for n in range(clients):
  if time.time() > end: print("this machine could start only", n, "clients for each region"); break
  if n > 2 and threading.active_count() == 1: print("every client has failed"); break
  for r in regions: threading.Thread(target=client, args=[r], daemon=True).start()
  time.sleep(20 / (n + max(10, clients / 25)))
while time.time() < end and threading.active_count() > 1: time.sleep(0.1)
for result, count in sorted(collections.Counter(results[:]).items()): print(count, result)
sys.exit(any(r + ": served" not in results for r in regions))`

// HowToProve returns the advice for measuring a model's pods in the given regions. prompt and output are the mean lengths of
// its users' requests, in tokens.
func HowToProve(model string, regions []string, prompt, output int) Advice {
	return HowToProveCached(model, regions, prompt, 0, output, loadClients)
}

// HowToProveCached is like [HowToProve] for prompts of which so many tokens are usually cached. The test's prompts share
// that part, so that they do not evict the users' contexts. Such pods slow down long before they are full, so the caller
// chooses how many requests are open in each region.
func HowToProveCached(model string, regions []string, prompt, cached, output, clients int) Advice {
	seconds := loadSeconds(output)
	clients = max(1, clients)
	program := fmt.Sprintf(loadProgram, cached, max(0, prompt-cached), max(1, output), seconds, clients)
	return Advice{
		Text: fmt.Sprintf("Fill the pods of %s in %s for %d seconds with this script. ", model, strings.Join(regions, ", "), seconds) +
			"Its key has low priority, so users go first and the test does not become the peak. " +
			"Choose a quiet time: a few users wait for a slot until a pod's limit is found, the prompts take cache memory, and autoscalers may react. " +
			fmt.Sprintf("It keeps up to %d requests open in each region; if that proves too little, raise LOAD_CLIENTS. ", clients) +
			"For a model without chat, as on Triton, set LOAD_PATH (such as /v2/models/NAME/infer) and LOAD_BODY (a file with a typical request). " +
			"For a private CA, set SSL_CERT_FILE.",
		Commands: []string{fmt.Sprintf(loadScript, 2*seconds, shell.Quote(program, model), shell.Quote(regions...))},
	}
}

// loadSeconds allows for the load to rise, for a director to read the requests, and for three responses of a slow pod.
func loadSeconds(output int) int {
	const rise, read, tokensPerSecond = 65, 20, 20
	return rise + read + 3*output/tokensPerSecond
}

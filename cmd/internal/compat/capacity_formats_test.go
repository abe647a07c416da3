package compat

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

const (
	peaksFile  = "director.state" + peaks.Suffix
	proofsFile = "agent.state.capacity"
)

// TestCapacityFormats checks a director's peaks and an agent's proven capacity and cache sizes.
func TestCapacityFormats(t *testing.T) {
	for _, r := range releasesSince(v060) {
		r.checkFormat(t, "peaks", readPeaks)
		r.checkFormat(t, "proven-capacity", readProofs)
	}
}

func writeCapacityFormats() {
	writePeaks()
	writeProofs()
}

// addJSON records every leaf of a document. Given what a reader encodes again, it covers the reader's unexported state.
func (f *facts) addJSON(path string, document []byte) {
	var object map[string]json.RawMessage
	var array []json.RawMessage
	switch {
	case json.Unmarshal(document, &object) == nil:
		for key, value := range object {
			f.addJSON(path+"."+key, value)
		}
	case json.Unmarshal(document, &array) == nil:
		for i, value := range array {
			f.addJSON(fmt.Sprintf("%s[%d]", path, i), value)
		}
	default:
		f.addf("%s = %s", path, document)
	}
}

// requestsBefore returns overlapping requests of unequal lengths, of which one was abandoned.
func requestsBefore(now time.Time) (requests []usage.Request) {
	for i := range int64(40) {
		firstToken := usage.Duration(time.Duration(50+i) * time.Millisecond)
		requests = append(requests, usage.Request{
			Steps:    []usage.Step{{Kind: "first-output", Pod: "p", Took: firstToken}},
			Streamed: true,
			Record: usage.Record{
				Time:    now.Add(-time.Duration(i) * time.Second / 10),
				Model:   "llama",
				Region:  "eu",
				Pod:     "p",
				Outcome: usage.Served,
				TTFT:    firstToken,
				Took:    3 * firstToken,
				Tokens:  usage.Tokens{Input: 100 + 10*i, Output: 20 + i},
			},
		})
	}
	requests[0].Outcome = usage.Abandoned
	return requests
}

// sampleLoad records one status of a model, and its requests.
func sampleLoad(book *peaks.Book, now time.Time, model core.ModelStatus) {
	places := []peaks.Place{{Cell: "IE", Lat: 53, Lon: -6, Share: 1}}
	status := &core.Status{Agent: "eu/a", Region: "eu", Models: []core.ModelStatus{model}}
	for _, name := range book.Sample(now, core.NewSnapshot([]core.Report{{Heard: now, Status: status}})) {
		book.Learn(now, name, requestsBefore(now))
	}
	book.NotePeaks(now, func(core.ModelName) []peaks.Place { return places })
}

// writePeaks stores two minutes of load on each of two days.
func writePeaks() {
	var book peaks.Book
	model := core.ModelStatus{Name: "llama", Slots: core.Slots(4), Pods: core.PodCounts{Ready: 1}}
	for day := range 2 {
		now := written.AddDate(0, 0, day-2)
		for range 2 * time.Minute / peaks.Step {
			now = now.Add(peaks.Step)
			model.Completions += uint64(50 - 10*day)
			sampleLoad(&book, now, model)
		}
	}
	writeFile(peaksFile, must(book.Encode()))
}

func readPeaks(_ *testing.T, f *facts) {
	var book peaks.Book
	check(book.Restore(readFile(peaksFile)))
	f.add("report", book.Report(written.Add(-month), peaks.Exclusion{}))
	f.addJSON("encoded", must(book.Encode()))
}

var provenPods = []core.Pod{
	{ID: "full", Models: []core.PodModel{{Name: "llama"}}},
	{ID: "roomy", Models: []core.PodModel{{Name: "llama"}}},
}

// restorePool returns a pool that has loaded proofs, and then discovered its pods.
func restorePool(proofs []byte) *pool.Pool {
	options := pool.DefaultOptions()
	options.Infer = true
	p := pool.New(options)
	check(p.RestoreProofs(proofs))
	p.SetPods(written, provenPods)
	for _, pod := range provenPods {
		p.SetChecks(written, pod.ID, "llama", verdict.Checks{Finding: verdict.Passing, Recovered: true})
	}
	return p
}

// writeProofs stores a model's size, a pod at its limit, one below it, and the sizes of two caches. The pool is given those
// sizes, because the load that proves them depends on the release.
func writeProofs() {
	p := restorePool([]byte(`{"version": 1, "proofs": [
		{"model": "llama", "running": 24, "full": true},
		{"model": "llama", "pod": "full", "running": 24, "full": true},
		{"model": "llama", "pod": "roomy", "running": 10}
	], "caches": [
		{"model": "llama", "reported": 100000, "proven": 60000, "limit": 70000},
		{"model": "llama", "reported": 0, "proven": 30000}
	]}`))
	fingerprint := core.Fingerprint{Version: 3, ConfigHash: 1<<63 + 7}
	p.SetFacts(written, "full", "llama", core.Facts{Active: -1, Waiting: -1, Fingerprint: fingerprint})
	writeFile(proofsFile, p.Proofs())
}

func readProofs(_ *testing.T, f *facts) {
	p := restorePool(readFile(proofsFile))
	for _, pod := range provenPods {
		info, _ := p.Pod(pod.ID, "llama")
		f.add(string(pod.ID)+".Proven", info.Proven)
		f.add(string(pod.ID)+".Unproven", info.Unproven)
	}
	f.addJSON("encoded", p.Proofs())
}

package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// FailingPods returns one warning for each pod and model that agents have found to keep failing.
func FailingPods(o *adminapi.Overview, reports []overload.Report) []adminapi.Finding {
	sums := map[[3]string]overload.FailingPod{}
	for _, r := range reports {
		for _, p := range r.Pods {
			at := [...]string{r.Region, p.Pod, p.Model}
			p.Failed += sums[at].Failed
			p.Requests += sums[at].Requests
			sums[at] = p
		}
	}
	var f findings
	for _, at := range slices.SortedFunc(maps.Keys(sums), func(a, b [3]string) int { return slices.Compare(a[:], b[:]) }) {
		p := sums[at]
		of, name := scope{model: p.Model}, mark.Name(p.Pod)
		if !o.Standalone {
			of.region = at[0]
			name += " in " + mark.Name(of.region)
		}
		f.add(podErrors, adminapi.Warning, of, printable(fmt.Sprintf("Pod %s keeps failing requests for %s", name, mark.Name(p.Model))),
			fmt.Sprintf("It has failed %d of %d recent requests. Read its log, and restart or replace it.", p.Failed, p.Requests))
	}
	return f
}

// printable makes an agent's text safe for a terminal.
func printable(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }), " ")
}
